-- What cannot be restored is listed until an operator dismisses it.

-- note_loss: lists a run, or one of its calls. Internal.
CREATE OR REPLACE FUNCTION @schema@.note_loss(p_verdict text, p_tenant text, p_task text, p_run_id uuid, p_status text, p_operation_id text DEFAULT NULL)
RETURNS void LANGUAGE plpgsql VOLATILE AS $$
BEGIN
    INSERT INTO @schema@.loss_findings (verdict, subject, tenant_id, task_id, run_id, operation_id, status)
    VALUES (p_verdict, coalesce(p_operation_id, p_run_id::text), p_tenant, p_task, p_run_id, p_operation_id, p_status) ON CONFLICT DO NOTHING;
END $$;

-- examine_lost_run: classifies a recorded run and its calls, before it returns. p_all_claims: a call without a claim in Kafka was
-- not sent. Internal.
CREATE OR REPLACE FUNCTION @schema@.examine_lost_run(p_run_id uuid, p_all_claims boolean) RETURNS void
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    v_effects boolean := false;
    l         @schema@.lost_runs;
    c         @schema@.lost_calls;
BEGIN
    UPDATE @schema@.lost_runs x SET examined = true, family = @schema@.family_of(x.tenant_id, coalesce(x.task_id, x.run_id::text))
    WHERE x.run_id = p_run_id RETURNING * INTO l;
    FOR c IN UPDATE @schema@.lost_calls x
             SET family = l.family, state = CASE WHEN x.status IN ('failed_final', 'cancelled') OR x.tool_name = 'holdfast.rollback' THEN 'harmless'
                                                 WHEN x.status IS NULL AND x.attempts = 0 AND p_all_claims THEN 'reached' ELSE x.state END
             WHERE x.run_id = p_run_id AND x.state = 'unreached' RETURNING *
    LOOP
        CONTINUE WHEN (c.status = 'succeeded' AND l.ending <> 'continued') IS NOT TRUE;
        v_effects := true;
        PERFORM @schema@.note_loss('writes_lost', l.tenant_id, l.task_id, l.run_id, c.status, c.operation_id)
        WHERE c.tool_name = 'holdfast.control' OR EXISTS (
            SELECT FROM @schema@.registry g WHERE g.kind = 'tool' AND g.name = c.tool_name AND @schema@.is_transactional(g.declaration));
    END LOOP;
    IF coalesce(l.ending, 'continued') = 'continued' OR l.closed
       OR (SELECT r.status = l.ending FROM @schema@.agent_runs r WHERE r.run_id = p_run_id) THEN
        RETURN;
    ELSIF l.ending = 'succeeded' AND l.result IS NULL THEN
        PERFORM @schema@.note_loss('output_lost', l.tenant_id, l.task_id, l.run_id, l.ending);
    ELSIF l.ending <> 'succeeded' AND coalesce(l.facts -> 'rollback' = 'true', v_effects) THEN -- release 0.5.0 did not publish that fact
        PERFORM @schema@.note_loss('rollback_unfinished', l.tenant_id, l.task_id, l.run_id, l.ending);
    END IF;
    PERFORM @schema@.restore_key(l);
    IF l.facts ? 'members' THEN -- a batch does not form again if each member has a result
        UPDATE @schema@.lost_runs x SET closed = true
        WHERE x.run_id = p_run_id AND l.facts -> 'members' = (SELECT to_jsonb(count(*)) FROM @schema@.lost_runs m WHERE m.batch = p_run_id)
          AND NOT EXISTS (SELECT FROM @schema@.agent_runs r WHERE r.run_id = p_run_id);
        PERFORM @schema@.account_for_calls(p_run_id) WHERE FOUND;
    END IF;
END $$;

-- note_lost_undos_of: lists the recovered runs of these chains, whose effects a rollback cannot undo. Internal.
CREATE OR REPLACE FUNCTION @schema@.note_lost_undos_of(p_chains uuid[]) RETURNS void
LANGUAGE plpgsql VOLATILE AS $$
BEGIN
    PERFORM @schema@.note_loss('rollback_unfinished', l.tenant_id, l.task_id, l.run_id, l.ending)
    FROM unnest(p_chains) AS f(chain), @schema@.chain_of(f.chain) AS h(run_id),
         LATERAL (SELECT * FROM @schema@.lost_runs x WHERE x.run_id = h.run_id OFFSET 0) l WHERE l.undos_lost;
END $$;

-- note_lost_undos: does that for a new rollback. For a wide one, plan_chain() does. Internal.
CREATE OR REPLACE FUNCTION @schema@.note_lost_undos() RETURNS trigger
LANGUAGE plpgsql VOLATILE AS $$
BEGIN
    IF (SELECT c.lost_before IS NOT NULL FROM @schema@.control c) THEN
        PERFORM @schema@.note_lost_undos_of(@schema@.chain_family(NEW.run_id))
        WHERE NOT @schema@.is_wide_family(NEW.run_id);
    END IF;
    RETURN NULL;
END $$;
CREATE OR REPLACE TRIGGER note_lost_undos AFTER INSERT ON @schema@.rollbacks FOR EACH ROW EXECUTE FUNCTION @schema@.note_lost_undos();

-- list_losses: up to p_limit entries, stopped keys first. Internal.
CREATE OR REPLACE FUNCTION @schema@.list_losses(p_limit integer) RETURNS jsonb
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN (
        SELECT coalesce(jsonb_agg(
                   jsonb_strip_nulls(to_jsonb(x) || jsonb_build_object('detail',
                       @schema@.explain_loss(x.verdict, x.status_in_kafka, x.run_id)))
                   ORDER BY x.handler, x.tenant_id, x.task_id, x.verdict), '[]')
        FROM ((SELECT f.verdict, f.tenant_id, f.task_id, f.run_id, f.operation_id, f.status AS status_in_kafka, f.handler,
                      (SELECT e.label FROM @schema@.entities e WHERE e.key = f.key AND @schema@.sees_values()) AS key
               FROM @schema@.loss_findings f WHERE f.dismissed_at IS NULL ORDER BY f.handler LIMIT p_limit)
              UNION ALL
              SELECT 'unreached', split_part(c.operation_id, '/', 1), (SELECT l.task_id FROM @schema@.lost_runs l WHERE l.run_id = c.run_id), NULL,
                     c.operation_id, coalesce(c.status, 'unknown'), NULL, NULL
              FROM @schema@.lost_calls c WHERE c.family IS NOT NULL AND c.state = 'unreached'
              UNION ALL
              SELECT 'missing', l.tenant_id, l.task_id, l.run_id, NULL, l.ending, NULL, NULL FROM @schema@.lost_runs l WHERE NOT l.applied AND NOT l.closed
              LIMIT p_limit) x);
END $$;

-- has_losses: whether list_losses() has an entry. Internal.
CREATE OR REPLACE FUNCTION @schema@.has_losses() RETURNS boolean
LANGUAGE plpgsql STABLE
@plan_queue@
AS $$
BEGIN
    RETURN EXISTS (SELECT FROM @schema@.loss_findings f WHERE f.dismissed_at IS NULL)
        OR EXISTS (SELECT FROM @schema@.lost_calls c WHERE c.family IS NOT NULL AND c.state = 'unreached')
        OR EXISTS (SELECT FROM @schema@.lost_runs l WHERE NOT l.applied AND NOT l.closed);
END $$;

-- failover_losses(p_query) → document                                                  interface; worker, operator, viewer
--
-- Returns {items, more, replaying, lost_from, lost_until}: the first 1,000 entries, and the rest as in failover_status().
-- Errors: 25001. Locks: none.
CREATE OR REPLACE FUNCTION @iface@.failover_losses(p_query jsonb)
RETURNS TABLE (document jsonb)
LANGUAGE plpgsql VOLATILE SECURITY DEFINER
SET search_path = pg_catalog, @schema@, pg_temp
SET timezone = 'UTC'
SET jit = off
AS $$
BEGIN
    PERFORM @schema@.read_committed('failover_losses'), p_query;
    RETURN QUERY
    SELECT jsonb_build_object('items', x.items - 1000, 'more', jsonb_array_length(x.items) > 1000, 'lost_from', v.lost_from,
                              'lost_until', v.lost_until, 'replaying', (SELECT count(p.replay_until) FROM @schema@.intake_positions p))
    FROM @schema@.recovery v, @schema@.list_losses(1001) AS x(items);
END $$;

-- failover_dismiss(p_query) → document                                                                 interface; operator
--
-- Dismisses the entries of {tenant, task}, or {all}. Their calls and keys stop waiting. A run or call that still returns gets its
-- published result. Naming a task also lets its retries go ahead.
-- Returns {outcome, dismissed, detail}. Outcomes: ok, missing, not_allowed (the recovery has not ended).
-- Errors: 22023, 25001. Locks: the queues (exclusive); runs.
CREATE OR REPLACE FUNCTION @iface@.failover_dismiss(p_query jsonb)
RETURNS TABLE (document jsonb)
LANGUAGE plpgsql VOLATILE SECURITY DEFINER
SET search_path = pg_catalog, @schema@, pg_temp
SET lock_timeout = '20s'
SET jit = off
AS $$
DECLARE
    v_all      boolean := p_query @> '{"all": true}';
    v_tenant   text := coalesce(p_query ->> 'tenant', 'default');
    v_task     text := p_query ->> 'task';
    v_count    bigint;
    v_handlers text[];
    v_children uuid[];
    t          timestamptz := clock_timestamp();
BEGIN
    PERFORM @schema@.read_committed('failover_dismiss');
    IF v_all = (v_task IS NOT NULL) OR (v_all AND p_query ? 'tenant') THEN
        RAISE EXCEPTION 'failover_dismiss: name either one task, or all without a tenant' USING ERRCODE = '22023';
    ELSIF @schema@.history_in_doubt() THEN
        RETURN QUERY SELECT jsonb '{"outcome": "not_allowed", "dismissed": 0, "detail": "the recovery has not ended; run holdfast failover recover"}';
        RETURN;
    END IF;
    PERFORM pg_advisory_xact_lock(@schema@.queues_lock());
    WITH findings AS (
        UPDATE @schema@.loss_findings f SET dismissed_at = t
        WHERE f.dismissed_at IS NULL AND (v_all OR (f.tenant_id = v_tenant AND f.task_id = v_task)) RETURNING f.verdict, f.run_id, f.handler
    ), calls AS (
        UPDATE @schema@.lost_calls c SET state = 'harmless' FROM @schema@.lost_runs l
        WHERE c.run_id = l.run_id AND c.state = 'unreached' AND (v_all OR (l.tenant_id = v_tenant AND l.task_id = v_task)) RETURNING 1
    ), unlisted AS (
        UPDATE @schema@.lost_calls c SET state = 'harmless' WHERE c.family = v_tenant || '/' || v_task AND c.state = 'accounted' RETURNING 1
    ), runs AS (
        UPDATE @schema@.lost_runs l SET closed = true
        WHERE NOT l.applied AND NOT l.closed AND (v_all OR (l.tenant_id = v_tenant AND l.task_id = v_task)) RETURNING l.run_id
    ), skipped AS (UPDATE @schema@.flow_stops s SET state = 'skipped' WHERE s.run_id IN (TABLE runs))
    SELECT count(*) + (SELECT count(*) FROM calls) + (SELECT count(*) FROM unlisted) + (SELECT count(*) FROM runs),
           array_agg(DISTINCT f.handler) FILTER (WHERE f.handler IS NOT NULL),
           array_agg(f.run_id) FILTER (WHERE f.verdict = 'output_lost')
    INTO v_count, v_handlers, v_children FROM findings f;
    PERFORM @schema@.resume_lost_keys(t, v_handlers) WHERE v_handlers IS NOT NULL;
    PERFORM @schema@.report_to_parents(v_children);
    document := jsonb_build_object('outcome', CASE WHEN v_count > 0 OR v_all THEN 'ok' ELSE 'missing' END, 'dismissed', v_count,
                                   'detail', CASE WHEN v_count = 0 AND NOT v_all THEN 'no loss of this task is listed' END);
    RETURN NEXT;
END $$;
