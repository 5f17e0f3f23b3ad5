-- After every server start, the relay compares the database with Kafka before any work is claimed (outbox/relay/relay_compare.c).

-- loss_evidence: a fact of failover_compare()'s query that the database lacks, or NULL. Internal.
CREATE OR REPLACE FUNCTION @schema@.loss_evidence(p @schema@.relay_positions, p_query jsonb, p_after_ms bigint) RETURNS text
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    v_known   bigint := greatest(p.last_batch, p.compared_batch);
    v_kept_ms bigint := @schema@.unix_ms(greatest(@schema@.oldest_record(clock_timestamp()),
                                                  (SELECT h.forgotten_until FROM @schema@.history_marks h)));
BEGIN
    RETURN coalesce(
        -- One batch can be published and not yet deleted, but then its events are still here.
        (SELECT format('batch %s of shard %s', k.number, p.shard)
         FROM jsonb_to_record(p_query -> 'batch') AS k(number bigint, seq bigint, event_id uuid, at_ms bigint)
         WHERE k.number > v_known AND k.at_ms > p_after_ms
           AND (k.number > v_known + 1 OR NOT (p.doubted OR EXISTS (
                    SELECT FROM @schema@.outbox_events e WHERE e.shard = p.shard AND e.seq = k.seq AND e.event_id = k.event_id)))),
        (SELECT 'a claim of ' || left(k.operation_id, 200)
         FROM jsonb_to_recordset(p_query -> 'claims') AS k(operation_id text, attempt integer, at_ms bigint)
         WHERE k.at_ms > p_after_ms
           AND coalesce((SELECT o.attempts < k.attempt FROM @schema@.tool_operations o WHERE o.operation_id = k.operation_id),
                        NOT @schema@.was_purged(@schema@.as_uuid(split_part(k.operation_id, '/', 2)))) LIMIT 1),
        (SELECT 'the consumed record ' || left(k.source, 300)
         FROM jsonb_to_recordset(p_query -> 'receipts') AS k(tenant text, key text, source text, at_ms bigint)
         WHERE k.at_ms > greatest(p_after_ms, v_kept_ms)
           AND NOT EXISTS (SELECT FROM @schema@.requests q WHERE q.tenant_id = k.tenant AND q.request_key = k.key OFFSET 0) LIMIT 1));
END $$;

-- failover_compare(p_query) → document                                                                 interface; worker
--
-- Closes the gate in the name of {pod} if the database lacks one of these facts, which the relay of {shard} has found in Kafka:
--   batch      {number, seq, event_id, at_ms}: the shard's last batch, and its last event
--   claims     [{operation_id, attempt, at_ms}]
--   receipts   [{tenant, key, source, at_ms}]: stored records, from the metadata of the group's offsets
-- Returns {lost: the reason}; {} if there is nothing more to compare; or {since_ms, partitions}, which say where to look.
-- Errors: 22023, 25001. Locks: those of gate_close(); the relay position.
CREATE OR REPLACE FUNCTION @iface@.failover_compare(p_query jsonb)
RETURNS TABLE (document jsonb)
LANGUAGE plpgsql VOLATILE SECURITY DEFINER
SET search_path = pg_catalog, @schema@, pg_temp
SET lock_timeout = '20s'
@plan_batch@
AS $$
DECLARE
    v_accepted timestamptz := (SELECT v.accepted_at FROM @schema@.recovery v);
    v_lost     text;
    p          @schema@.relay_positions;
BEGIN
    PERFORM @schema@.read_committed('failover_compare');
    SELECT * INTO p FROM @schema@.relay_positions x WHERE x.shard = (p_query ->> 'shard')::integer;
    document := '{}';
    IF p.checked_start <> pg_postmaster_start_time() AND NOT @schema@.history_in_doubt() THEN
        -- A batch bears a pod's time, so it cannot be ordered against a recovery that has just ended.
        v_lost := 'writes were lost: Kafka has ' || @schema@.loss_evidence(p,
                      CASE WHEN v_accepted > pg_postmaster_start_time() THEN p_query - 'batch' ELSE p_query END, @schema@.unix_ms(v_accepted))
                  || ', which the database lacks; run holdfast failover recover';
        IF v_lost IS NOT NULL THEN
            PERFORM @iface@.gate_close(p_query ->> 'pod', v_lost, p_set_back => true);
            document := jsonb_build_object('lost', v_lost);
        ELSE
            SELECT jsonb_build_object('since_ms', @schema@.unix_ms(greatest(max(x.open_at), v_accepted)) - 60000,
                                      'partitions', coalesce(jsonb_agg(jsonb_build_object('topic', x.topic, 'partition', x.partition)), '[]'))
            INTO document FROM @schema@.intake_positions x;
        END IF;
    END IF;
    UPDATE @schema@.relay_positions x SET compared_batch = (p_query #>> '{batch,number}')::bigint WHERE x.shard = p.shard AND p_query ? 'batch';
    RETURN NEXT;
END $$;

-- failover_topics(p_query) → document                                                                  interface; worker
--
-- A starting pod names its {prefix} and, unless that is a mock, its {cluster}. The first prefix is recorded. Other topics close
-- the gate until accept_cluster(). Returns the database's own {prefix} and the ID of the {installation}.
-- Errors: 22023, 25001. Locks: recovery; gate (exclusive) if the topics differ.
CREATE OR REPLACE FUNCTION @iface@.failover_topics(p_query jsonb)
RETURNS TABLE (document jsonb)
LANGUAGE plpgsql VOLATILE SECURITY DEFINER
SET search_path = pg_catalog, @schema@, pg_temp
SET lock_timeout = '20s'
@plan_batch@
AS $$
DECLARE
    v @schema@.recovery;
BEGIN
    PERFORM @schema@.read_committed('failover_topics');
    IF (length(p_query ->> 'prefix') <= 249) IS NOT TRUE THEN
        RAISE EXCEPTION 'failover_topics: a prefix of at most 249 characters is required' USING ERRCODE = '22023';
    END IF;
    UPDATE @schema@.recovery x SET topics_prefix = p_query ->> 'prefix'
    WHERE x.topics_prefix IS NULL -- release 0.5.0 recorded only the topics that it read
      AND (SELECT bool_or(i.topic = (p_query ->> 'prefix') || 'tasks') FROM @schema@.intake_positions i WHERE i.topic LIKE '%tasks') IS NOT FALSE;
    UPDATE @schema@.recovery x SET installation_id = gen_random_uuid() WHERE x.installation_id IS NULL;
    SELECT * INTO v FROM @schema@.recovery;
    IF v.topics_prefix IS DISTINCT FROM p_query ->> 'prefix' OR v.cluster <> p_query ->> 'cluster' THEN
        PERFORM pg_advisory_xact_lock(@schema@.gate_key());
        SELECT * INTO v FROM @schema@.recovery; -- an operator may have just accepted them
        UPDATE @schema@.control c SET other_topics = true, gate_changed_by = left(p_query ->> 'pod', 200), gate_changed_at = clock_timestamp()
        WHERE NOT c.other_topics AND (v.topics_prefix IS DISTINCT FROM p_query ->> 'prefix' OR v.cluster <> p_query ->> 'cluster');
    END IF;
    document := jsonb_build_object('prefix', v.topics_prefix, 'installation', v.installation_id);
    RETURN NEXT;
END $$;
