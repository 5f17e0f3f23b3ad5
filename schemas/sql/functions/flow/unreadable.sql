-- Limits how long a payload that no pod can decrypt blocks other runs. Internal; the caller holds the lock of flow_apply().

-- dissolve_batches: returns the members of those batches that are still forming to their queues.
CREATE OR REPLACE FUNCTION @schema@.dissolve_batches(t timestamptz, p_run_ids uuid[]) RETURNS void
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    b record;
BEGIN
    FOR b IN DELETE FROM @schema@.flow_runs f WHERE f.run_id = ANY (p_run_ids) AND f.state = 'forming' RETURNING f.run_id, f.key LOOP
        UPDATE @schema@.flow_runs m SET merged_into = NULL, item = NULL, state = CASE m.state WHEN 'merged' THEN 'waiting' ELSE m.state END
        WHERE m.merged_into = b.run_id;
        UPDATE @schema@.flow_keys k SET due_at = t WHERE k.key = b.key;
    END LOOP;
END $$;

-- expire_unreadable: a pod cannot decrypt what these runs need. They fail if no other pod has within a minute. Returns how many.
-- p_reports: {state, detail}. The state is new, or that of the run that it is merged into: forming or sharing.
CREATE OR REPLACE FUNCTION @schema@.expire_unreadable(t timestamptz, p_run_ids uuid[], p_reports jsonb[]) RETURNS integer
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    v_failed integer := 0;
    g        record;
BEGIN
    FOR g IN SELECT f.handler, u.report ->> 'state' AS state, u.report ->> 'detail' AS detail, array_agg(f.run_id) AS run_ids,
                    array_agg(f.merged_into) AS targets, min(f.unreadable_at) AS since
             FROM unnest(p_run_ids, p_reports) AS u(run_id, report)
             CROSS JOIN LATERAL (SELECT * FROM @schema@.flow_runs x WHERE x.run_id = u.run_id OFFSET 0) f
             WHERE CASE u.report ->> 'state' WHEN 'new' THEN f.state
                   ELSE (SELECT b.state FROM @schema@.flow_runs b WHERE b.run_id = f.merged_into) END = u.report ->> 'state'
             GROUP BY 1, 2, 3
    LOOP
        IF g.since IS NULL THEN
            UPDATE @schema@.flow_runs f SET unreadable_at = t WHERE f.run_id = ANY (g.run_ids);
        ELSIF g.since <= t - interval '1 minute' THEN
            v_failed := v_failed + @schema@.fail_unexecuted(g.run_ids, CASE g.state WHEN 'new' THEN 'new' ELSE 'merged' END,
                                                            'undecryptable', g.detail);
            PERFORM @schema@.dissolve_batches(t, g.targets);
            -- The rest of the backlog has waited too.
            UPDATE @schema@.flow_runs f SET unreadable_at = g.since
            WHERE g.state = 'new' AND f.handler = g.handler AND f.state = 'new' AND f.unreadable_at IS NULL;
        END IF;
    END LOOP;
    RETURN v_failed;
END $$;
