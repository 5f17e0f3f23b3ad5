-- Plugin invocations that are past their timeout, which a pod cannot interrupt. Each pod reports {handler: [run ID]}.
-- Internal.

CREATE OR REPLACE FUNCTION @schema@.overdue_advice(p_pods text) RETURNS text
LANGUAGE sql STABLE
RETURN format('Restart pod %s. Make the plugin poll should_stop() and time out its blocking calls, or use kind = exec.',
              p_pods);

-- overdue_plugins() → [{handler, pod, count, message, advice}]
CREATE OR REPLACE FUNCTION @schema@.overdue_plugins() RETURNS jsonb
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN to_jsonb(ARRAY(
        SELECT jsonb_build_object('handler', h.key, 'pod', p.pod, 'count', jsonb_array_length(h.value),
                   'message', format('Invocations of plugin %s that are past their timeout hold %s slot(s) on pod %s.',
                                     h.key, jsonb_array_length(h.value), p.pod),
                   'advice', @schema@.overdue_advice(p.pod))
          FROM @schema@.pod_reports p, jsonb_each(p.overdue) h WHERE p.expires_at > now() ORDER BY h.key, p.pod));
END $$;

-- explain_overdue_run: for a run that p_pod executes; NULL unless it is overdue.
CREATE OR REPLACE FUNCTION @schema@.explain_overdue_run(p_run uuid, p_handler text, p_pod text) RETURNS jsonb
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN (SELECT @schema@.wait_reason('overdue', 'The plugin has not returned after its timeout.',
                                        @schema@.overdue_advice(p.pod))
              FROM @schema@.pod_reports p
             WHERE p.pod = p_pod AND p.expires_at > now() AND p.overdue -> p_handler ? p_run::text);
END $$;

-- explain_overdue_slots: for a ready run; NULL unless its handler has no free slot and overdue invocations hold some.
CREATE OR REPLACE FUNCTION @schema@.explain_overdue_slots(p_handler text) RETURNS jsonb
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    v_pods text := (SELECT string_agg(p.pod, ', ' ORDER BY p.pod) FROM @schema@.pod_reports p
                     WHERE p.expires_at > now() AND p.overdue ? p_handler);
BEGIN
    IF v_pods IS NULL THEN
        RETURN NULL;
    END IF;
    RETURN (SELECT @schema@.wait_reason('overdue',
                       format('Handler %s has no free slot, because invocations are past their timeout.', p_handler),
                       @schema@.overdue_advice(v_pods))
              FROM @schema@.pod_slots() s WHERE s.handler = p_handler HAVING bool_and(s.running >= s.slots));
END $$;
