-- A call that keeps ending its worker waits for another build or an operator, as a run does. Internal.

-- note_call_crash: an attempt of the locked call was lost with its worker. It counts if the call would be sent again without limit.
-- p_in_lookup: its lookup function was lost instead. Lookups have no limit, so that always counts.
CREATE OR REPLACE FUNCTION @schema@.note_call_crash(t timestamptz, p_operation_id text,
                                                    p_in_lookup boolean DEFAULT false) RETURNS void
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    o @schema@.tool_operations;
BEGIN
    UPDATE @schema@.tool_operations x
       SET crashes = coalesce(x.crashes, 0) + 1, not_before = CASE WHEN coalesce(x.crashes, 0) + 1 < @schema@.crash_limit() THEN x.not_before END
     WHERE x.operation_id = p_operation_id AND x.not_before IS NOT NULL AND x.declaration @> '{"kind": "worker"}'
       AND (p_in_lookup
            -- Only its retention ends the resends of a key, except in a transactional tool.
            OR (x.capability = 'idempotency_key' AND NOT x.declaration @> '{"fixed_retention": true}')
            OR ((x.capability = 'idempotency_key' OR x.declaration @> '{"max_attempts": 0}')
                AND (SELECT r.max_attempts = @schema@.no_attempt_limit() FROM @schema@.agent_runs r
                     WHERE r.run_id = x.run_id)))
    RETURNING x.* INTO o;
    IF NOT @schema@.keeps_crashing(o) THEN
        RETURN;
    END IF;
    DELETE FROM @schema@.failing_work f WHERE f.subject = o.operation_id;
    -- The crash may have left no live build, and the restart of the same one is no deploy.
    INSERT INTO @schema@.failing_work (subject, kind, name, run_id, since, check_at, builds)
    VALUES (o.operation_id, 'tool', o.tool_name, o.run_id, t, t + interval '1 minute',
            coalesce((SELECT s.builds FROM @schema@.build_sets('tool') s WHERE s.name = o.tool_name),
                     (SELECT b.build FROM @schema@.pod_builds b WHERE o.tool_name = ANY (b.tools) ORDER BY b.seen_at DESC LIMIT 1), ''));
END $$;

-- note_call_ending: for a locked call whose attempt a pod has recorded as unknown. "crashed" marks the only suspect of a crash.
CREATE OR REPLACE FUNCTION @schema@.note_call_ending(t timestamptz, p_operation_id text, p_evidence jsonb) RETURNS void
LANGUAGE plpgsql VOLATILE AS $$
BEGIN
    IF p_evidence ? 'crashed' THEN
        PERFORM @schema@.note_call_crash(t, p_operation_id);
    ELSIF p_evidence ->> 'fault' IS DISTINCT FROM 'worker_lost' THEN
        UPDATE @schema@.tool_operations o SET crashes = NULL WHERE o.operation_id = p_operation_id AND o.crashes IS NOT NULL;
    END IF;
END $$;
