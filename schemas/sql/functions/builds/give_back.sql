-- build_verdict: released if a live build has not refused the work; otherwise waiting or no_build, by on_diverged of
-- p_handler. A pod whose own report is missing cannot know which builds are live, so it releases. The build
-- "unknown" stands for any code that reports none, and gives nothing back. Internal.
CREATE OR REPLACE FUNCTION @schema@.build_verdict(p_refused_by text[], p_builds jsonb, p_handler text) RETURNS text
LANGUAGE sql STABLE AS $$
    SELECT CASE WHEN p_builds ->> 'own' = 'unknown' THEN 'no_build'
                WHEN p_builds IS NULL OR @schema@.is_for_another_build(p_refused_by, p_builds) THEN 'released'
                WHEN (SELECT p_handler = ANY (b.waits) FROM @schema@.pod_builds b WHERE p_handler = ANY (b.handlers)
                       ORDER BY b.expires_at > statement_timestamp() DESC, b.since DESC LIMIT 1) THEN 'waiting'
                ELSE 'no_build' END
$$;

CREATE OR REPLACE FUNCTION @schema@.with_build(p_builds text[], p_build text) RETURNS text[]
LANGUAGE sql IMMUTABLE
RETURN CASE WHEN p_build IS NULL OR p_build = 'unknown' OR p_build = ANY (p_builds) THEN p_builds ELSE p_builds || p_build END;

-- only_build: one value of builds_seen_by() for work that is pinned to p_pin, or NULL without a pin. Internal.
CREATE OR REPLACE FUNCTION @schema@.only_build(p_pin text) RETURNS jsonb
LANGUAGE sql STABLE STRICT
RETURN jsonb_build_object('own', p_pin, 'live', ARRAY[p_pin]);

-- next_recheck: when to try a divergent run of a handler without an SDK again. Its code can change without a new build,
-- most likely during a deploy, so the delay is the age of its newest pod, from 5 seconds to 10 minutes. Internal.
CREATE OR REPLACE FUNCTION @schema@.next_recheck(t timestamptz, p_handler text) RETURNS timestamptz
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN (SELECT t + least(greatest(t - max(p.started_at), interval '5 seconds'), interval '10 minutes')
            FROM @schema@.pod_reports p WHERE p.expires_at > t AND p.slots ? p_handler);
END $$;

-- give_back_run(p_query) → document                                     interface; worker
--
-- The holder {run, owner, epoch} reports that its build cannot replay the run, with {step, detail}. With {input: true}
-- it rejected the input, which may be invalid for any build, so the run never waits. {action} is the step's name even
-- with encryption, and {task_input: true} says that the input was not a signal's, so a build has accepted it if the run has a
-- journal. With {recheck: true}, the handler has no SDK, and the outcome is never no_build. With encryption,
-- {failure} replaces step and detail: the encrypted error as JSON text, which becomes the last error of a
-- run that waits.
-- A pinned run is never released to another build, unless it has committed nothing: it then loses its pin.
-- Returns {outcome}:
--   released    ready for another live build, and the attempt does not count; also if the lease was given back before
--   waiting     parked until a new build appears or the run's deadline passes
--   no_build    no live build can take it; the caller keeps the lease and fails the attempt
--   not_holder  also if the run has ended, whose lease is then released
-- Errors: 25001, 55P03. Locks: lease, run, its data.
CREATE OR REPLACE FUNCTION @iface@.give_back_run(p_query jsonb)
RETURNS TABLE (document jsonb)
LANGUAGE plpgsql VOLATILE SECURITY DEFINER
SET search_path = pg_catalog, @schema@, pg_temp
SET lock_timeout = '5s'
SET timezone = 'UTC'
@plan_by_index@
AS $$
DECLARE
    v_run     uuid := p_query ->> 'run';
    v_builds  jsonb;
    v_outcome text;
    v_recheck timestamptz;
    v_pin     text;
    v_last    text;
    l         @schema@.worker_leases;
    r         @schema@.agent_runs;
    t         timestamptz;
BEGIN
    PERFORM @schema@.read_committed('give_back_run');
    SELECT * INTO l FROM @schema@.worker_leases x WHERE x.run_id = v_run FOR NO KEY UPDATE;
    SELECT * INTO r FROM @schema@.agent_runs x WHERE x.run_id = v_run FOR NO KEY UPDATE;
    t := clock_timestamp();
    IF (l.epoch = (p_query ->> 'epoch')::bigint AND l.owner = p_query ->> 'owner' AND l.expires_at > t
        AND r.status = 'running') IS NOT TRUE THEN
        -- The run was cancelled meanwhile. Its undos, retry and concurrency key wait for the lease.
        UPDATE @schema@.worker_leases x SET owner = NULL, expires_at = t, updated_at = t
         WHERE x.run_id = v_run AND x.epoch = (p_query ->> 'epoch')::bigint AND x.owner = p_query ->> 'owner' AND x.expires_at > t;
        RETURN QUERY SELECT jsonb_build_object('outcome', CASE
            WHEN l.epoch = (p_query ->> 'epoch')::bigint AND l.owner IS NULL AND NOT l.ran_out THEN 'released' ELSE 'not_holder' END);
        RETURN;
    END IF;

    IF r.woke_reason = 'deploy' THEN
        PERFORM @schema@.give_up_last_replay(t, v_run);
        RETURN QUERY SELECT jsonb_build_object('outcome', 'released');
        RETURN;
    END IF;

    IF r.revision <= 1 THEN
        r.lane := @schema@.lane_of(@schema@.lane_fields(r.lane) - 'pin');
    END IF;
    v_pin := @schema@.pin_of(r.lane);
    v_builds := coalesce(@schema@.only_build(v_pin),
                         CASE WHEN p_query ? 'recheck' THEN @schema@.programs_seen_by(l.owner)
                              ELSE @schema@.builds_seen_by(l.owner, 'handler') END -> r.handler);
    l.refused_by := @schema@.with_build(l.refused_by, v_builds ->> 'own');
    v_last := CASE WHEN v_pin IS NULL THEN @schema@.run_build(v_run, 'infinity', l.refused_by) END;
    IF p_query ? 'recheck' THEN
        IF @schema@.is_for_another_build(l.refused_by, v_builds) THEN
            v_outcome := 'released';
        ELSE
            v_outcome := 'waiting';
            v_recheck := @schema@.next_recheck(t, r.handler);
            l.refused_by := NULL; -- every build gets another try
        END IF;
    ELSE
        v_outcome := @schema@.build_verdict(l.refused_by, v_builds,
                                            CASE WHEN p_query -> 'input' IS NULL THEN r.handler END);
        IF v_outcome <> 'released' AND @schema@.unguard_retry(r, p_query ->> 'action') THEN
            v_outcome := 'released';
            l.refused_by := NULL;
        END IF;
        UPDATE @schema@.agent_runs x SET diverged = true
         WHERE x.run_id = v_run
           AND (p_query -> 'input' IS NULL OR (p_query ? 'task_input' AND @schema@.has_journal(r.first_run_id)));
    END IF;
    PERFORM @schema@.set_refusals(v_run, r.lane, CASE WHEN v_pin IS NULL THEN l.refused_by END);
    IF v_outcome <> 'no_build' THEN
        UPDATE @schema@.worker_leases x SET owner = NULL, expires_at = t, updated_at = t WHERE x.run_id = v_run;
        UPDATE @schema@.agent_runs x SET attempts = greatest(x.attempts - 1, 0), updated_at = t WHERE x.run_id = v_run;
    END IF;
    IF v_outcome = 'released' THEN
        PERFORM @schema@.queue_runs(ARRAY[v_run], t);
    ELSIF v_outcome = 'waiting' THEN
        UPDATE @schema@.agent_runs x
           SET wait_mode = 'none', has_waited = true, wait_operations = NULL, wait_signal = NULL, wait_until = NULL, woke_reason = NULL,
               awaited_signal = coalesce(x.wait_signal, x.awaited_signal)
         WHERE x.run_id = v_run;
        UPDATE @schema@.run_data d SET failure = (p_query ->> 'failure')::jsonb
         WHERE d.run_id = v_run AND p_query ? 'failure';
        INSERT INTO @schema@.timers (run_id, at) SELECT v_run, r.deadline WHERE r.deadline IS NOT NULL
            ON CONFLICT (run_id) DO UPDATE SET at = excluded.at;
        INSERT INTO @schema@.build_waits (subject, kind, name, run_id, step, detail, builds, parked_at, recheck_at,
                                          pinned, last_build)
        VALUES (v_run::text, 'handler', r.handler, v_run, left(p_query ->> 'step', 200),
                left(p_query ->> 'detail', 1000), coalesce(l.refused_by, '{}'),
                CASE WHEN v_recheck IS NOT NULL THEN t END, v_recheck, v_pin IS NOT NULL, v_last)
            ON CONFLICT (subject) DO UPDATE
           SET step = excluded.step, detail = excluded.detail, builds = excluded.builds,
               parked_at = excluded.parked_at, recheck_at = excluded.recheck_at, pinned = excluded.pinned,
               last_build = excluded.last_build;
    END IF;
    RETURN QUERY SELECT jsonb_build_object('outcome', v_outcome);
END $$;

-- give_back_call(p_query) → document                                    interface; worker
--
-- The holder of the claim {operation, owner, revision} reports that its build cannot accept the arguments, with {detail}.
-- A connected build adds its {build_token}.
-- Returns {outcome} as give_back_run does. The caller then records the attempt: as rejected after no_build, otherwise as
-- not sent. Errors: 25001, 55P03. Locks: operation.
CREATE OR REPLACE FUNCTION @iface@.give_back_call(p_query jsonb)
RETURNS TABLE (document jsonb)
LANGUAGE plpgsql VOLATILE SECURITY DEFINER
SET search_path = pg_catalog, @schema@, pg_temp
SET lock_timeout = '2s'
SET timezone = 'UTC'
@plan_by_index@
AS $$
DECLARE
    v_builds  jsonb;
    v_outcome text := 'not_holder';
    o         @schema@.tool_operations;
BEGIN
    PERFORM @schema@.read_committed('give_back_call');
    SELECT * INTO o FROM @schema@.tool_operations x WHERE x.operation_id = p_query ->> 'operation' FOR NO KEY UPDATE;
    IF o.status = 'dispatching' AND o.dispatch_owner = p_query ->> 'owner' AND o.claimed_revision = (p_query ->> 'revision')::bigint THEN
        v_builds := coalesce(@schema@.only_build(@schema@.pin_of(o.lane)),
            @schema@.builds_seen_by(coalesce('/' || (p_query ->> 'build_token'), o.dispatch_owner), 'tool')
                -> o.tool_name);
        o.refused_by := @schema@.with_build(o.refused_by, v_builds ->> 'own');
        v_outcome := @schema@.build_verdict(o.refused_by, v_builds, (SELECT r.handler FROM @schema@.agent_runs r WHERE r.run_id = o.run_id));
        UPDATE @schema@.tool_operations x SET refused_by = o.refused_by WHERE x.operation_id = o.operation_id;
    END IF;
    IF v_outcome = 'waiting' THEN
        INSERT INTO @schema@.build_waits (subject, kind, name, run_id, step, detail, builds, pinned)
        VALUES (o.operation_id, 'tool', o.tool_name, o.run_id, o.step_id, left(p_query ->> 'detail', 1000),
                o.refused_by,
                @schema@.pin_of(o.lane) IS NOT NULL)
            ON CONFLICT (subject) DO UPDATE
            SET detail = excluded.detail, builds = excluded.builds, pinned = excluded.pinned;
    END IF;
    RETURN QUERY SELECT jsonb_build_object('outcome', v_outcome);
END $$;
