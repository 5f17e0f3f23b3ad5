-- The events and endings that commit_step() writes. Internal; the caller holds the locks of the runs and has updated their rows.

CREATE OR REPLACE FUNCTION @schema@.emit_step_events(t timestamptz, p_run_ids uuid[], p_epochs bigint[], p_write boolean[],
    p_items integer[], p_types text[], p_bodies jsonb[]) RETURNS void
LANGUAGE plpgsql VOLATILE AS $$
BEGIN
    PERFORM @schema@.emit(t, array_agg(r.run_id ORDER BY u.ord), array_agg(r.tenant_id ORDER BY u.ord),
                          array_agg(r.task_id ORDER BY u.ord), array_agg(u.type ORDER BY u.ord),
                          array_agg(p_epochs[u.item] ORDER BY u.ord), array_agg(r.revision ORDER BY u.ord),
                          array_agg(u.body ORDER BY u.ord))
    FROM unnest(p_items, p_types, p_bodies) WITH ORDINALITY AS u(item, type, body, ord)
    JOIN @schema@.agent_runs r ON r.run_id = p_run_ids[u.item]
    WHERE p_write[u.item];
END $$;

-- commit_endings: stores and publishes the result of the items p_ended. Returns whether follow-ups were queued.
-- p_has_open: some of the runs may have unsettled operations.
CREATE OR REPLACE FUNCTION @schema@.commit_endings(t timestamptz, p_ended integer[], p_run_ids uuid[], p_owners text[],
    p_epochs bigint[], p_end text[], p_outputs jsonb[], p_has_open boolean) RETURNS boolean
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    v_followups boolean;
    h           record;
BEGIN
    SELECT array_agg(r.run_id) AS run_ids, array_agg(r.tenant_id) AS tenants, array_agg(r.task_id) AS tasks,
           array_agg(CASE WHEN r.continued_as IS NULL THEN 'run.' || r.status ELSE 'run.continued' END) AS types,
           array_agg(p_epochs[k.n]) AS epochs, array_agg(r.revision) AS revisions,
           array_agg(CASE WHEN r.continued_as IS NOT NULL THEN jsonb_build_object('continued_as', r.continued_as) ELSE
                     jsonb_set('{}', CASE r.status WHEN 'succeeded' THEN '{output}'::text[] ELSE '{failure}' END,
                               coalesce(p_outputs[k.n], 'null')) END
                     || CASE WHEN r.prev_run_id IS NULL THEN '{}' ELSE @schema@.left_over(r.run_id, r.first_run_id) END) AS bodies,
           array_agg(k.n) FILTER (WHERE r.succeeded_at IS NULL) AS stored
    INTO h
    FROM unnest(p_ended) AS k(n) LEFT JOIN @schema@.agent_runs r ON r.run_id = p_run_ids[k.n];
    -- The events of cancelled operations precede the run's last event.
    IF p_has_open THEN
        PERFORM @schema@.cancel_open(t, h.run_ids);
    END IF;
    v_followups := @schema@.runs_ended(h.run_ids) IS TRUE;
    IF 'failed' = ANY (p_end) THEN
        v_followups := @schema@.queue_failure_hooks(h.run_ids) OR v_followups;
        v_followups := @schema@.start_declared_rollbacks(t, h.run_ids) OR v_followups;
    END IF;
    UPDATE @schema@.run_data d
    SET output = CASE WHEN p_end[k.n] = 'succeeded' THEN p_outputs[k.n] END,
        failure = CASE WHEN p_end[k.n] = 'failed' THEN p_outputs[k.n] END
    FROM unnest(p_ended) AS k(n) WHERE d.run_id = p_run_ids[k.n] AND coalesce(p_outputs[k.n], d.failure) IS NOT NULL;
    IF h.stored IS NOT NULL THEN
        INSERT INTO @schema@.run_events (at, tenant_id, task_id, run_id, kind, from_status, to_status, epoch, revision, owner, commit_id)
        SELECT t, r.tenant_id, r.task_id, r.run_id, r.status, 'running', r.status, p_epochs[k.n], r.revision, p_owners[k.n], r.commit_id
        FROM unnest(h.stored) AS k(n) LEFT JOIN @schema@.agent_runs r ON r.run_id = p_run_ids[k.n];
    END IF;
    PERFORM @schema@.emit(t, h.run_ids, h.tenants, h.tasks, h.types, h.epochs, h.revisions, h.bodies);
    RETURN v_followups;
END $$;
