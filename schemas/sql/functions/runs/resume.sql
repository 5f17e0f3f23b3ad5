-- Support for retry(p_resume). Internal.

-- resume_source(p_run_id) → the run to resume, given the task's last run.
-- A plain retry that wrote no checkpoint, or was refused a changed request, is behind the run it retried and is skipped.
-- Resuming it would only lead to the same refusal.
CREATE OR REPLACE FUNCTION @schema@.resume_source(p_run_id uuid) RETURNS uuid
LANGUAGE plpgsql STABLE AS $$
DECLARE
    v_source uuid := p_run_id;
    v_prev   uuid;
BEGIN
    LOOP
        SELECT r.prev_run_id INTO v_prev FROM @schema@.agent_runs r
        WHERE r.run_id = v_source AND NOT r.fresh AND r.status <> 'succeeded'
          AND NOT EXISTS (SELECT FROM @schema@.run_events h
                          WHERE h.run_id = v_source AND h.kind = 'created' AND h.detail ? 'resumed_from')
          AND (r.checkpoint = '{}'
               OR EXISTS (SELECT FROM @schema@.refusals f WHERE f.run_id = v_source AND f.reason = 'intent_conflict'));
        EXIT WHEN v_prev IS NULL;
        v_source := v_prev;
    END LOOP;
    RETURN v_source;
END $$;

-- checkpoint_has_sent_undo: whether resuming this run would skip work whose undo has been sent.
CREATE OR REPLACE FUNCTION @schema@.checkpoint_has_sent_undo(p_run_id uuid) RETURNS boolean
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN EXISTS (SELECT FROM @schema@.agent_runs s, @schema@.operations_of_chain(s.first_run_id) o
                   CROSS JOIN LATERAL (SELECT x.created_at FROM @schema@.tool_operations x WHERE x.compensates = o.operation_id OFFSET 0) u
                   WHERE s.run_id = (SELECT @schema@.resume_source(p_run_id)) AND s.checkpoint <> '{}' AND o.tool_name = 'holdfast.undo'
                     AND u.created_at > s.created_at AND NOT @schema@.has_journal(s.first_run_id));
END $$;

-- reversed_as_planned: whether the operation's own run planned its reversal, which had succeeded by p_at.
-- compensate() registers its calls as detached.
CREATE OR REPLACE FUNCTION @schema@.reversed_as_planned(o @schema@.tool_operations, p_at timestamptz) RETURNS boolean
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN EXISTS (SELECT FROM (SELECT * FROM @schema@.tool_operations x
                                WHERE x.compensates IN (o.operation_id, o.adopted_from) OFFSET 0) reversal
                   WHERE reversal.run_id = o.run_id AND NOT reversal.detached AND reversal.status = 'succeeded'
                     AND coalesce(reversal.settled_at, reversal.updated_at) < p_at);
END $$;

-- checkpoint_is_undone: whether the checkpoint that a resume would continue from may rely on an effect that was
-- reversed in any way. A run lists the effects that it has adopted, so its own operations are all that count.
-- A checkpoint does not rely on an effect that the run itself had already reversed.
-- An SDK task rewinds its journal instead.
CREATE OR REPLACE FUNCTION @schema@.checkpoint_is_undone(p_run_id uuid) RETURNS boolean
LANGUAGE plpgsql STABLE AS $$
DECLARE
    s        record;
    o        @schema@.tool_operations;
    v_undone text[];
BEGIN
    SELECT r.run_id, r.first_run_id, r.handler, r.checkpoint_at INTO s FROM @schema@.agent_runs r
    WHERE r.run_id = (SELECT @schema@.resume_source(p_run_id)) AND r.checkpoint <> '{}';
    IF NOT FOUND OR (@schema@.replays_journal(p_run_id) AND @schema@.has_journal(s.first_run_id)) THEN
        RETURN false;
    END IF;
    FOR o IN SELECT * FROM @schema@.tool_operations x WHERE x.run_id = s.run_id LOOP
        CONTINUE WHEN o.status <> 'succeeded' OR @schema@.is_bookkeeping(o) OR @schema@.effect_remains(o);
        CONTINUE WHEN @schema@.reversed_as_planned(o, s.checkpoint_at);
        IF NOT @schema@.is_stale_child(o) THEN
            RETURN true;
        END IF;
        -- A child that was only retried or corrected has reversed nothing.
        v_undone := coalesce(v_undone, @schema@.undone_operations(@schema@.chain_family(s.run_id)));
        IF coalesce(o.adopted_from, o.operation_id) = ANY (v_undone) THEN
            RETURN true;
        END IF;
    END LOOP;
    RETURN @schema@.checkpoint_has_sent_undo(p_run_id);
END $$;

-- resume_runs(p_t, p_run_ids, p_sources): gives each new run the checkpoint of its source and adopts the source's remaining
-- effects, because a checkpoint refers to their results. The caller holds the task locks, which exclude compensate().
-- Tables: agent_runs, tool_operations.
CREATE OR REPLACE FUNCTION @schema@.resume_runs(p_t timestamptz, p_run_ids uuid[], p_sources uuid[]) RETURNS void
LANGUAGE plpgsql VOLATILE AS $$
BEGIN
    UPDATE @schema@.agent_runs r SET checkpoint = s.checkpoint
    FROM unnest(p_run_ids, p_sources) AS u(run_id, source) JOIN @schema@.agent_runs s ON s.run_id = u.source
    WHERE r.run_id = u.run_id;

    INSERT INTO @schema@.tool_operations (operation_id, run_id, step_id, effect_version, tool_name, request_digest,
        request_body, status, remote_id, result, capability, declaration, retention_ms, external_key, compensates,
        adopted_from, created_at, updated_at)
    SELECT n.operation_id, r.run_id, o.step_id, o.effect_version, o.tool_name, o.request_digest,
           -- An encrypted request can be decrypted only in its original row.
           CASE WHEN o.request_body ? '$sealed' THEN '{}' ELSE o.request_body END,
           'succeeded', o.remote_id, o.result, o.capability, o.declaration, o.retention_ms, n.operation_id, o.compensates,
           coalesce(o.adopted_from, o.operation_id),
           o.created_at, -- keeps the order of operations in the step context
           p_t
    FROM unnest(p_run_ids, p_sources) AS u(run_id, source)
    JOIN @schema@.agent_runs r ON r.run_id = u.run_id
    CROSS JOIN LATERAL (SELECT * FROM @schema@.tool_operations x
                        WHERE x.run_id = u.source AND @schema@.effect_remains(x) OFFSET 0) o
    CROSS JOIN LATERAL concat_ws('/', r.tenant_id, r.run_id, o.step_id, o.effect_version) AS n(operation_id)
    WHERE NOT (o.compensates IS NOT NULL AND o.detached) -- registered by compensate(), not by a step
      AND NOT @schema@.replays_journal(r.run_id) -- its replay adopts what it reaches
    ORDER BY n.operation_id;
END $$;

-- checkpoint_origin(…) → the run that a checkpoint is encrypted for. The database has no keys, so a resumed run keeps the
-- ciphertext of an earlier run until it writes a checkpoint of its own.
CREATE OR REPLACE FUNCTION @schema@.checkpoint_origin(p_run_id uuid, p_first_run_id uuid, p_checkpoint jsonb) RETURNS uuid
LANGUAGE plpgsql STABLE AS $$
BEGIN
    IF p_run_id = p_first_run_id OR NOT p_checkpoint ? '$sealed' THEN
        RETURN p_run_id;
    END IF;
    RETURN coalesce((SELECT h.run_id FROM @schema@.chain_of(p_first_run_id) AS h(run_id)
                     WHERE p_checkpoint ->> 'place' = 'run/' || h.run_id || '/checkpoint'), p_run_id);
END $$;
