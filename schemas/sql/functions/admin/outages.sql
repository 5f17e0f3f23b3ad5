-- outages() → [{dependency, pods, detail, message}]: the dependencies that fail for live pods, and the work that waits. Internal.
CREATE OR REPLACE FUNCTION @schema@.outages() RETURNS jsonb
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN to_jsonb(ARRAY(
        SELECT jsonb_build_object('dependency', e.key, 'pods', array_agg(p.pod ORDER BY p.pod), 'detail', min(e.value),
                   'message', format('%s is failing for %s of %s pods: %s', e.key, count(*),
                       (SELECT count(*) FROM @schema@.pod_reports x WHERE x.expires_at > now()),
                       CASE e.key WHEN 'Kafka' THEN 'tasks, signals, events and completions that are sent through it wait, and so do '
                                                    'results and, in async failover mode, calls of tools without a capability.'
                                  ELSE 'chunks and log lines of streams are dropped, and pods follow redis.on_failure.' END))
          FROM @schema@.pod_reports p, jsonb_each_text(p.outages) e
         WHERE p.expires_at > now() GROUP BY e.key ORDER BY e.key));
END $$;

-- with_outages(p_waiting): a result of explain_run, with each outage added to its advice. Internal.
CREATE OR REPLACE FUNCTION @schema@.with_outages(p_waiting jsonb) RETURNS jsonb
LANGUAGE plpgsql STABLE STRICT AS $$
BEGIN
    RETURN p_waiting || coalesce((
        SELECT jsonb_build_object('advice', concat_ws(' ', string_agg(o ->> 'message', ' '), p_waiting ->> 'advice'))
          FROM jsonb_array_elements(@schema@.outages()) o HAVING count(*) > 0), '{}');
END $$;
