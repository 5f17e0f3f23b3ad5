-- The dependencies that fail for live pods, and the work that waits for them.

-- outages() → [{dependency, pods, detail, message}]. Internal.
CREATE OR REPLACE FUNCTION @schema@.outages() RETURNS jsonb
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN to_jsonb(ARRAY(
        SELECT jsonb_build_object('dependency', e.key, 'pods', array_agg(p.pod ORDER BY p.pod), 'detail', min(e.value),
                   'message', format('%s is failing for %s of %s pods. %s', e.key, count(*),
                       (SELECT count(*) FROM @schema@.pod_reports x WHERE x.expires_at > now()),
                       CASE e.key
                           WHEN 'Kafka' THEN 'New tasks, signals, events and results wait for it. In async failover mode, so do the '
                                             'calls of tools without a capability.'
                           WHEN 'Kafka replication' THEN 'Tasks, results and calls that use the affected partitions wait until '
                                                         'their brokers return.'
                           WHEN 'Kafka topic access' THEN 'Results, dead letters or calls wait until the pods may WRITE the topic.'
                           WHEN 'Kafka transaction access' THEN 'Results wait until the pods may WRITE the transactional ID.'
                           WHEN 'Kafka decompression'
                               THEN 'A partition waits at a batch of records that is too large or damaged.'
                           WHEN 'Database disk' THEN 'The disk is full. Tasks, steps and results wait until space is added.'
                           WHEN 'Redis' THEN 'Streams get no chunks or log lines. Runs continue unless redis.on_failure stops them.'
                           WHEN 'Schema Registry' THEN 'Partitions wait at the first event whose schema is not cached.'
                           WHEN 'Crash isolation' THEN 'Runs that were interrupted by a worker''s crash wait to be retried.' END))
          FROM @schema@.pod_reports p, jsonb_each_text(p.outages) e
         WHERE p.expires_at > now() AND e.key NOT LIKE 'quota %' GROUP BY e.key ORDER BY e.key));
END $$;

-- kafka_throttling() → [{direction, pods, message}]: the quotas that delay live pods. Internal.
CREATE OR REPLACE FUNCTION @schema@.kafka_throttling() RETURNS jsonb
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN to_jsonb(ARRAY(
        SELECT jsonb_build_object('direction', d.name, 'pods', array_agg(p.pod ORDER BY p.pod),
                   'message', format('A Kafka quota limits how fast %s of %s pods %s: %s.', count(*),
                                     (SELECT count(*) FROM @schema@.pod_reports x WHERE x.expires_at > now()),
                                     d.name, min(p.outages ->> ('quota ' || d.name))))
          FROM @schema@.pod_reports p, unnest('{fetch,produce}'::text[]) d(name)
         WHERE p.expires_at > now() AND p.outages ? ('quota ' || d.name) GROUP BY d.name ORDER BY d.name));
END $$;

-- admin_outages(p_query) → document                                     interface; worker, operator, viewer
--
-- {items}: the outages without pod names and errors, which the users of one tenant may not see. Errors: 25001. Locks: none.
-- With {overdue}, which the API does not pass, it adds overdue_plugins().
CREATE OR REPLACE FUNCTION @iface@.admin_outages(p_query jsonb)
RETURNS TABLE (document jsonb)
LANGUAGE plpgsql VOLATILE SECURITY DEFINER
SET search_path = pg_catalog, @schema@, pg_temp
SET lock_timeout = '2s'
SET timezone = 'UTC'
AS $$
BEGIN
    PERFORM @schema@.read_committed('admin_outages');
    RETURN QUERY SELECT jsonb_build_object('items', ARRAY(SELECT o - 'pods' - 'detail'
                                                          FROM jsonb_array_elements(@schema@.outages()) o))
        || CASE WHEN p_query ? 'overdue' THEN jsonb_build_object('overdue', @schema@.overdue_plugins()) ELSE '{}' END;
END $$;
