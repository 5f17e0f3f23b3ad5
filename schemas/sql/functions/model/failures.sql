-- Whether and how a run has failed.

-- task_outcome: {status, run_id, reply_headers} of the last retry or continuation of a run. If that has ended, also its
-- output or failure as stored, or the size of one that no event could hold as omitted_bytes.
CREATE OR REPLACE FUNCTION @schema@.task_outcome(p_run_id uuid) RETURNS jsonb
LANGUAGE plpgsql STABLE AS $$
DECLARE
    v_link  uuid := coalesce((SELECT r.first_run_id FROM @schema@.agent_runs r WHERE r.run_id = p_run_id), p_run_id);
    v_last  uuid := @schema@.last_of_chain(@schema@.last_link(v_link));
    v_facts jsonb;
    v_bytes bigint;
    x       record;
BEGIN
    SELECT r.status, d.reply, CASE r.status WHEN 'succeeded' THEN d.output ELSE d.failure END AS result INTO x
    FROM @schema@.agent_runs r, @schema@.run_data d WHERE r.run_id = v_last AND d.run_id = v_last;
    IF NOT FOUND THEN
        RETURN '{"status": "purged"}';
    END IF;
    v_facts := jsonb_build_object('status', x.status, 'run_id', v_last);
    IF x.status IN ('pending', 'running') THEN
        RETURN v_facts || jsonb_build_object('reply_headers', x.reply -> 'headers');
    END IF;
    v_bytes := CASE WHEN pg_column_size(x.result) >= 4096 THEN @schema@.body_bytes(x.result) END;
    -- jsonb can take six times as much as the text.
    RETURN v_facts || CASE WHEN v_bytes > 6000000 THEN jsonb_build_object('omitted_bytes', v_bytes)
        ELSE jsonb_build_object(CASE x.status WHEN 'succeeded' THEN 'output' ELSE 'failure' END, x.result) END;
END $$;

-- final_failure: NULL for a run that has succeeded, whose stored failure is an error that it recovered from. Internal.
CREATE OR REPLACE FUNCTION @schema@.final_failure(d @schema@.run_data) RETURNS jsonb
LANGUAGE plpgsql STABLE AS $$
BEGIN
    IF d.failure IS NULL THEN
        RETURN NULL;
    END IF;
    RETURN (SELECT d.failure FROM @schema@.agent_runs r WHERE r.run_id = d.run_id AND r.status <> 'succeeded');
END $$;

-- stops_key: whether the key waits for this run, or for a member of this batch.
CREATE OR REPLACE FUNCTION @schema@.stops_key(p_run_id uuid) RETURNS boolean
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN EXISTS (SELECT FROM (SELECT p_run_id UNION ALL SELECT m.run_id FROM @schema@.members_of(p_run_id) m) x(run_id)
                   WHERE (SELECT s.state <> 'skipped' FROM @schema@.flow_stops s WHERE s.run_id = x.run_id));
END $$;

-- failed_by_divergence: whether a run, or a child that it waited for, failed because the code no longer fits what was recorded.
-- That includes a deadline or crash loop that ended the run before a build had replayed it.
CREATE OR REPLACE FUNCTION @schema@.failed_by_divergence(p_run_id uuid) RETURNS boolean
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN EXISTS (
        WITH RECURSIVE failed AS (
            SELECT r.run_id, r.diverged FROM @schema@.agent_runs r WHERE r.run_id = p_run_id AND r.status = 'failed'
            UNION ALL
            SELECT r.run_id, r.diverged FROM failed f
            CROSS JOIN LATERAL (SELECT x.run_id, x.operation_id FROM @schema@.child_runs x WHERE x.parent_run_id = f.run_id OFFSET 0) c
            CROSS JOIN LATERAL (SELECT * FROM @schema@.agent_runs x WHERE x.run_id = c.run_id OFFSET 0) r
            WHERE r.status = 'failed' AND (SELECT NOT o.detached AND NOT @schema@.is_spawn(o.declaration)
                                           FROM @schema@.tool_operations o WHERE o.operation_id = c.operation_id))
        SELECT FROM failed f WHERE f.diverged);
END $$;

-- follows_divergence: whether an ended run failed by divergence, or was cancelled because a parent did. Its effects are healthy
-- and a retry with the right code needs them, so nothing may undo them automatically.
CREATE OR REPLACE FUNCTION @schema@.follows_divergence(p_run_id uuid) RETURNS boolean
LANGUAGE plpgsql STABLE AS $$
BEGIN
    WHILE (SELECT r.status = 'cancelled' FROM @schema@.agent_runs r WHERE r.run_id = p_run_id) LOOP
        p_run_id := (SELECT c.parent_run_id FROM @schema@.child_runs c
                     WHERE c.run_id = p_run_id AND (SELECT o.status = 'dispatching' AND NOT o.detached
                                                    FROM @schema@.tool_operations o WHERE o.operation_id = c.operation_id) LIMIT 1);
    END LOOP;
    RETURN @schema@.failed_by_divergence(p_run_id);
END $$;

-- has_recorded: whether the run has a journal row strictly between two revisions.
CREATE OR REPLACE FUNCTION @schema@.has_recorded(p_run_id uuid, p_after bigint, p_before bigint) RETURNS boolean
LANGUAGE plpgsql STABLE @plan_once@ AS $$
BEGIN
    RETURN EXISTS (SELECT FROM @schema@.run_journal j WHERE j.run_id = p_run_id AND j.revision > p_after AND j.revision < p_before);
END $$;

-- is_failing: a run is failing until it records progress, and a call until it is settled. Deriving this keeps the table out of
-- every commit that succeeds.
CREATE OR REPLACE FUNCTION @schema@.is_failing(f @schema@.failing_work) RETURNS boolean
LANGUAGE plpgsql STABLE @plan_once@ AS $$
BEGIN
    IF f.kind = 'tool' THEN
        RETURN (SELECT o.status IN ('dispatching', 'unknown') FROM @schema@.tool_operations o WHERE o.operation_id = f.subject) IS TRUE;
    ELSIF f.replanned THEN
        RETURN (SELECT r.status = 'running' AND r.revision = f.revision
                FROM @schema@.agent_runs r WHERE r.run_id = f.run_id) IS TRUE;
    END IF;
    RETURN (SELECT r.status = 'running' AND (f.in_step OR r.failures > 0) AND NOT @schema@.has_recorded(r.run_id, f.revision, r.revision + 1)
            FROM @schema@.agent_runs r WHERE r.run_id = f.run_id) IS TRUE;
END $$;

-- failing_state: {state, since, places} of a failing run, otherwise NULL. The state is retrying, or blocked if only another build or an
-- operator resumes it.
CREATE OR REPLACE FUNCTION @schema@.failing_state(p_run_id uuid) RETURNS jsonb
LANGUAGE plpgsql STABLE @plan_once@ AS $$
BEGIN
    RETURN coalesce(
        (SELECT jsonb_build_object('state', 'blocked', 'since', r.updated_at) FROM @schema@.agent_runs r
         WHERE r.run_id = p_run_id AND r.status = 'running' AND EXISTS (SELECT FROM @schema@.build_waits w WHERE w.subject = p_run_id::text)),
        (SELECT jsonb_build_object('state', CASE WHEN f.crashes >= @schema@.crash_limit() THEN 'blocked' ELSE 'retrying' END, 'since', f.since,
                                   'places', coalesce(f.places, '{}'))
         FROM @schema@.failing_work f WHERE f.subject = p_run_id::text AND @schema@.is_failing(f)));
END $$;

-- is_replanning: whether the run's wait is such a backoff. The handler must not take its end for a timeout.
CREATE OR REPLACE FUNCTION @schema@.is_replanning(p_run_id uuid) RETURNS boolean
LANGUAGE plpgsql STABLE @plan_once@ AS $$
BEGIN
    RETURN (SELECT f.replanned AND @schema@.is_failing(f) FROM @schema@.failing_work f
            WHERE f.subject = p_run_id::text AND f.replanned) IS TRUE;
END $$;

-- A run's failure as JSON text of a bounded size. An encrypted one cannot be shortened.
CREATE OR REPLACE FUNCTION @schema@.listed_failure(p_run_id uuid) RETURNS text
LANGUAGE plpgsql STABLE SET plan_cache_mode = force_generic_plan AS $$
DECLARE
    v_failure jsonb := coalesce(
        (SELECT CASE WHEN @schema@.failing_state(p_run_id) IS NOT NULL -- in WHERE, it would come before the lookup
                     THEN jsonb_build_object('reason', 'replay_diverged', 'step', w.step, 'detail', w.detail) END
           FROM @schema@.build_waits w WHERE w.subject = p_run_id::text),
        (SELECT d.failure FROM @schema@.run_data d WHERE d.run_id = p_run_id));
BEGIN
    IF octet_length(v_failure::text) > 65536 THEN
        RETURN jsonb_build_object('reason', left(v_failure ->> 'reason', 200), 'step', left(v_failure ->> 'step', 200),
                                  'detail', coalesce(left(v_failure ->> 'detail', 1000), 'the failure is too large to list'));
    END IF;
    RETURN v_failure;
END $$;
