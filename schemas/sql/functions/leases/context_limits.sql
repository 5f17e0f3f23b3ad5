-- context_limits(p_run_ids[]) → one a run, in their order: NULL (its step context may be given out by this call), busy (the
-- call gives out enough without it), context_too_large (no call can give it out).                     internal, @schema@
--
-- One answer holds 48 MB of bodies, as text, or one run's context of up to 96 MB. PostgreSQL makes no jsonb array larger
-- than 256 MB; and one run's context must not keep others from being acquired.
CREATE OR REPLACE FUNCTION @schema@.context_limits(p_run_ids uuid[], p_defer boolean DEFAULT false, p_owner text DEFAULT NULL) RETURNS text[]
LANGUAGE plpgsql STABLE AS $$
DECLARE
    v_max    constant bigint := @schema@.max_context_bytes();
    v_total  bigint := 0;
    v_limits text[] := '{}';
    x        record;
BEGIN
    -- Read one after the other, no more than are looked at.
    FOR x IN
        SELECT (SELECT coalesce(@schema@.body_bytes(r.checkpoint), 0)
                       + coalesce((d.input_parts ->> 'bytes')::bigint, @schema@.body_bytes(d.input), 0)
                       + CASE WHEN r.entity_key IS NULL THEN 0 ELSE pg_column_size(@schema@.entity_state(r.entity_key)) END
                       + coalesce((SELECT @schema@.history_bytes(o.result) FROM @schema@.tool_operations o
                                   WHERE o.run_id = r.run_id AND NOT f.deferred), 0)
                       + CASE WHEN r.prev_run_id IS NULL OR f.deferred THEN 0 ELSE coalesce((
                             SELECT sum(coalesce(@schema@.body_bytes(e.output), 0) + coalesce((
                                        SELECT @schema@.history_bytes(o.result) FROM @schema@.tool_operations o
                                        WHERE o.run_id = h.run_id), 0))
                             FROM @schema@.chain_of(r.first_run_id) AS h(run_id)
                             JOIN @schema@.run_data e ON e.run_id = h.run_id
                             WHERE h.run_id <> r.run_id), 0) END
                FROM @schema@.agent_runs r LEFT JOIN @schema@.run_data d ON d.run_id = r.run_id
                CROSS JOIN LATERAL (SELECT p_defer AND @schema@.defers_history(r.revision, r.first_run_id, r.prev_run_id)
                                    OFFSET 0) AS f(deferred)
                WHERE r.run_id = u.run_id) AS bytes,
               (SELECT @schema@.signal_bytes(r.run_id, r.tenant_id, r.task_id, r.handler, p_owner) FROM @schema@.agent_runs r
                WHERE r.run_id = u.run_id AND r.plain IS NOT TRUE
                  AND EXISTS (SELECT FROM @schema@.signals s
                              WHERE s.tenant_id = r.tenant_id AND s.task_id = r.task_id AND s.consumed_by IS NULL OFFSET 0)) AS signals
        FROM unnest(p_run_ids) AS u(run_id)
    LOOP
        IF x.bytes > @schema@.max_history_bytes() THEN
            v_limits := v_limits || 'context_too_large'::text;
            CONTINUE;
        END IF;
        -- Signals have a limit of their own, so they can fill an answer but never fail a run.
        v_total := v_total + least(coalesce(x.bytes, 0) + coalesce(x.signals, 0), v_max);
        EXIT WHEN v_total > v_max;
        v_limits := v_limits || NULL::text;
    END LOOP;
    RETURN v_limits || array_fill('busy'::text, ARRAY[cardinality(p_run_ids) - cardinality(v_limits)]);
END $$;

CREATE OR REPLACE FUNCTION @schema@.max_history_bytes() RETURNS bigint
LANGUAGE sql IMMUTABLE
RETURN 96 * 1024 * 1024;

-- history_bytes(body): the sum of body_bytes(), until it exceeds max_history_bytes(). Measuring every result of a large fan-out
-- would outlast the caller's timeout, and the run would never fail.
CREATE OR REPLACE FUNCTION @schema@.add_history_bytes(p_sum bigint, p_body jsonb) RETURNS bigint
LANGUAGE plpgsql STABLE STRICT AS $$
BEGIN
    RETURN p_sum + CASE WHEN p_sum > @schema@.max_history_bytes() THEN 0 ELSE @schema@.body_bytes(p_body) END;
END $$;

CREATE OR REPLACE AGGREGATE @schema@.history_bytes(jsonb) (SFUNC = @schema@.add_history_bytes, STYPE = bigint, INITCOND = '0');
