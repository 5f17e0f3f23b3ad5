-- A batch is a task of its own, whose input has copies of the inputs of its members. Internal.
-- For the functions that write, the caller holds the lock of flow_apply().

-- skipped_member: a task whose input a retry of this batch would execute although it was skipped, or NULL.
CREATE OR REPLACE FUNCTION @schema@.skipped_member(p_run_id uuid) RETURNS text
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN (SELECT min((SELECT r.task_id FROM @schema@.agent_runs r WHERE r.run_id = m.run_id))
            FROM @schema@.members_of(p_run_id) m WHERE m.skipped AND m.item IS NOT NULL);
END $$;

-- regroup_refusal: a batch with a skipped member is never retried, and its members join new batches. Returns why that would repeat
-- an effect, or NULL.
CREATE OR REPLACE FUNCTION @schema@.regroup_refusal(p_run_id uuid) RETURNS jsonb
LANGUAGE plpgsql STABLE STRICT AS $$
DECLARE
    v_skipped text := @schema@.skipped_member(p_run_id);
BEGIN
    IF v_skipped IS NULL THEN
        RETURN NULL;
    END IF;
    RETURN (SELECT @schema@.reason('member_skipped', v_skipped, o.step_id)
            FROM @schema@.agent_runs r, @schema@.operations_of_chain(r.first_run_id) o
            WHERE r.run_id = p_run_id AND o.capability <> 'safe_to_repeat' AND o.compensates IS NULL AND NOT @schema@.is_bookkeeping(o)
              AND (o.status IN ('dispatching', 'unknown') OR (o.tool_name = 'holdfast.task' AND o.remote_id IS NOT NULL)
                   OR @schema@.effect_remains(o)) LIMIT 1);
END $$;

-- close_batch: makes a batch of the first waiting runs of a key. Returns NULL, or when to try again.
CREATE OR REPLACE FUNCTION @schema@.close_batch(t timestamptz, p @schema@.flow_policies, p_first @schema@.flow_runs) RETURNS timestamptz
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    v_max     bigint := (SELECT least(750000, c.max_body_bytes) FROM @schema@.control c); -- one tool call can take all inputs
    v_members uuid[];
    v_full    boolean;
    v_batch   uuid;
BEGIN
    SELECT array_agg(w.run_id ORDER BY w.position) FILTER (WHERE w.fits), p_first.split_from IS NOT NULL OR count(*) = p.batch_size OR NOT bool_and(w.fits)
    INTO v_members, v_full
    FROM (SELECT f.run_id, f.position, f.run_id = p_first.run_id OR (sum(f.bytes) OVER q <= v_max AND NOT bool_or(
                     num_nonnulls(f.split_from, f.batch_size) > 0 OR (f.other_keys IS NOT NULL AND @schema@.former_blocker(f) IS NOT NULL)) OVER q) AS fits
          FROM @schema@.flow_runs f WHERE f.key = p_first.key AND f.state = 'waiting'
          WINDOW q AS (ORDER BY f.position ROWS UNBOUNDED PRECEDING) ORDER BY f.position LIMIT CASE WHEN p_first.split_from IS NOT NULL THEN 1 ELSE p.batch_size END) w;
    IF NOT v_full AND p_first.at + p.batch_wait > t THEN
        RETURN p_first.at + p.batch_wait;
    ELSIF NOT @schema@.lock_waiting(t, v_members) THEN
        RETURN t + interval '50 milliseconds';
    END IF;
    v_members := coalesce(@schema@.lost_batch(v_members), v_members);
    v_batch := @schema@.batch_run_id(v_members);
    INSERT INTO @schema@.flow_runs (run_id, position, at, key, batch_size, state, tenant_id, handler)
    VALUES (v_batch, p_first.position, t, p_first.key, cardinality(v_members), 'forming', p_first.tenant_id, p_first.handler);
    UPDATE @schema@.flow_runs f SET state = 'merged', merged_into = v_batch, item = array_position(v_members, f.run_id) - 1, at = t
    WHERE f.run_id = ANY (v_members);
    RETURN NULL;
END $$;

-- start_batches: creates the runs of the batches whose inputs a pod has assembled, and returns them.
CREATE OR REPLACE FUNCTION @schema@.start_batches(t timestamptz, p_run_ids uuid[], p_inputs jsonb[]) RETURNS uuid[]
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    n record;
BEGIN
    SELECT array_agg(u.run_id) AS run_ids,
           array_agg(@schema@.make_run(u.run_id, f.tenant_id, 'batch:' || u.run_id, f.handler,
               p_priority => m.priority, p_max_attempts => m.attempts, p_input => u.input,
               p_traceparent => m.traceparent, p_detail => jsonb_build_object('batch_size', f.batch_size))) AS runs
    INTO n
    FROM unnest(p_run_ids, p_inputs) AS u(run_id, input)
    CROSS JOIN LATERAL (SELECT * FROM @schema@.flow_runs x WHERE x.run_id = u.run_id OFFSET 0) f
    CROSS JOIN LATERAL (SELECT max(r.priority) AS priority,
                               CASE WHEN NOT bool_and(r.attempts_unset IS TRUE) THEN min(r.max_attempts) END AS attempts,
                               min((SELECT d.traceparent FROM @schema@.run_data d WHERE d.run_id = x.run_id)) FILTER (WHERE x.item = 0) AS traceparent
                        FROM @schema@.flow_runs x LEFT JOIN @schema@.agent_runs r ON r.run_id = x.run_id
                        WHERE x.merged_into = u.run_id AND x.key IS NOT NULL) m
    WHERE f.state = 'forming';
    IF n.run_ids IS NULL THEN
        RETURN '{}';
    END IF;
    INSERT INTO @schema@.agent_tasks (tenant_id, task_id, active_run_id)
    SELECT u.tenant_id, u.task_id, u.run_id FROM unnest(n.runs) u;
    PERFORM @schema@.create_runs(t, n.runs, p_new_tasks => true);
    UPDATE @schema@.flow_runs f SET state = 'admitted', at = t WHERE f.run_id = ANY (n.run_ids);
    UPDATE @schema@.flow_runs m SET unreadable_at = NULL WHERE m.merged_into = ANY (n.run_ids) AND m.unreadable_at IS NOT NULL;
    RETURN n.run_ids;
END $$;

-- rejoin_batch: places the retry f of a run that got no result of its own from its batch. False: try again later.
CREATE OR REPLACE FUNCTION @schema@.rejoin_batch(f @schema@.flow_runs) RETURNS boolean
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    v_task   text := (SELECT r.task_id FROM @schema@.agent_runs r WHERE r.run_id = f.merged_into);
    v_batch  uuid;
    v_status text;
    x        record;
BEGIN
    SELECT k.active_run_id INTO v_batch FROM @schema@.agent_tasks k WHERE k.tenant_id = f.tenant_id AND k.task_id = v_task
    FOR NO KEY UPDATE SKIP LOCKED;
    IF NOT FOUND AND @schema@.is_batch(f.merged_into) THEN
        RETURN false;
    END IF;
    SELECT CASE WHEN (f.inherited AND r.run_id = f.merged_into) OR @schema@.is_erased(r.run_id) THEN 'failed' ELSE r.status END
    INTO v_status FROM @schema@.agent_runs r WHERE r.run_id = v_batch;
    IF coalesce(v_status, 'failed') IN ('failed', 'cancelled') THEN
        IF @schema@.regroup_refusal(v_batch) IS NOT NULL THEN
            RETURN @schema@.fail_unexecuted(ARRAY[f.run_id], 'rejoining', 'batch_not_retried',
                                            @schema@.explain_reason(@schema@.regroup_refusal(v_batch))) > 0;
        ELSIF NOT @schema@.batch_has_effects(v_batch) OR @schema@.skipped_member(v_batch) IS NOT NULL THEN
            UPDATE @schema@.flow_runs m SET state = 'new', merged_into = NULL, item = NULL, inherited = false WHERE m.run_id = f.run_id;
            RETURN true;
        END IF;
        v_batch := @schema@.derived_run_id(v_batch, f.run_id::text);
        SELECT r.outcome, r.warning INTO x FROM @iface@.retry(ARRAY[f.tenant_id], ARRAY[v_task], ARRAY['b:' || v_batch], '{false}', '{batch}', '{batch}',
            ARRAY['run ' || f.run_id], '{NULL}', ARRAY[v_batch], '{false}', '{false}', '{NULL}', '{NULL}', '{NULL}',
            p_allow_after_hook => '{true}', p_allow_succeeded => '{true}', -- the member's retry was checked
            p_allow_superseded => ARRAY[@schema@.allows_superseded(f.run_id)], p_followed_by => ARRAY[@schema@.followed_by(f.run_id)]) r;
        IF x.outcome <> 'created' THEN
            RETURN @schema@.finish_unexecuted(ARRAY[f.run_id], '{batch_failed}', ARRAY[jsonb_build_object('reason', 'batch_not_retried',
                'detail', format('task %s has effects and cannot be retried (%s); see holdfast show %1$s', v_task,
                                 coalesce(x.warning, CASE WHEN @schema@.is_erased(f.merged_into)
                                     THEN 'it was erased; retry --fresh repeats its effects for this input' END, x.outcome)))], 'rejoining') > 0;
        END IF;
    END IF;
    UPDATE @schema@.flow_runs m SET state = 'merged', merged_into = v_batch, inherited = false WHERE m.run_id = f.run_id;
    UPDATE @schema@.flow_runs b SET state = 'sharing' WHERE b.run_id = v_batch AND b.state = 'ended';
    RETURN true;
END $$;
