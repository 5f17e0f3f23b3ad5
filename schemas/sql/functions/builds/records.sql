-- Which build executed a run or a call. Internal.
--
-- A lease or claim stores its owner and time, and pod_builds has the build of each owner for a year. The frequent
-- functions therefore write nothing more.

-- keep_epoch: run_epochs has 100 slots for each run. Before one is reused, this copies its row to a further slot if it
-- is the first of a build, so that the build of every step stays known.
CREATE OR REPLACE FUNCTION @schema@.keep_epoch() RETURNS trigger
LANGUAGE plpgsql AS $$
DECLARE
    v_handler constant text := @schema@.handler_of(OLD.run_id);
BEGIN
    IF @schema@.build_at(OLD.pod, v_handler, OLD.at, OLD.build_process)
       <> coalesce(@schema@.run_build(OLD.run_id, OLD.at - interval '1 us', NULL), '') THEN
        INSERT INTO @schema@.run_epochs (run_id, slot, epoch, at, previous_ended_at, ready_at, pod,
                                         build_process, cause)
        SELECT OLD.run_id, greatest(max(e.slot), 99) + 1, OLD.epoch, OLD.at, OLD.previous_ended_at, OLD.ready_at,
               OLD.pod, OLD.build_process, OLD.cause
        FROM @schema@.run_epochs e WHERE e.run_id = OLD.run_id HAVING max(e.slot) < 1099;
    END IF;
    RETURN NEW;
END $$;

DO $$
BEGIN
    -- Replacing a trigger would lock its table at every migration.
    IF NOT EXISTS (SELECT FROM pg_catalog.pg_trigger
                   WHERE tgrelid = '@schema@.run_epochs'::regclass AND tgname = 'keep_epoch') THEN
        CREATE TRIGGER keep_epoch BEFORE UPDATE OF epoch ON @schema@.run_epochs
        FOR EACH ROW EXECUTE FUNCTION @schema@.keep_epoch();
    END IF;
END $$;

-- attempt_build: the build whose function executed the attempt that began with the evidence e, or NULL.
CREATE OR REPLACE FUNCTION @schema@.attempt_build(o @schema@.tool_operations, e @schema@.operation_evidence)
RETURNS text LANGUAGE plpgsql STABLE AS $$
DECLARE
    v_build text;
BEGIN
    IF e.kind <> 'claimed' THEN
        RETURN NULL;
    END IF;
    v_build := (@schema@.owner_build(e.dispatch_owner, 'tool', o.tool_name, e.at)).build;
    IF v_build IS NOT NULL OR e.at <> o.created_at THEN
        RETURN v_build;
    END IF;
    -- A claim in a commit does not name a connected build. That is the build which holds the run.
    v_build := @schema@.run_build(o.run_id, e.at, NULL);
    RETURN (SELECT b.build FROM @schema@.builds b WHERE b.build = v_build AND o.tool_name = ANY (b.tools) LIMIT 1);
END $$;

-- call_builds: the builds of a call's attempts, in the order of their latest ones. Those that released it are left out.
CREATE OR REPLACE FUNCTION @schema@.call_builds(o @schema@.tool_operations) RETURNS text[]
LANGUAGE plpgsql STABLE @plan_once@ AS $$
BEGIN
    RETURN ARRAY(SELECT attempt.build FROM @schema@.operation_evidence e
                 CROSS JOIN LATERAL @schema@.attempt_build(o, e) AS attempt(build)
                 WHERE e.operation_id = o.operation_id AND e.kind = 'claimed'
                   AND attempt.build <> ALL (coalesce(o.refused_by, '{}')) AND attempt.build IS NOT NULL
                 GROUP BY attempt.build ORDER BY max(e.evidence_id));
END $$;

-- call_build: the build of the latest attempt, or NULL.
CREATE OR REPLACE FUNCTION @schema@.call_build(o @schema@.tool_operations) RETURNS text
LANGUAGE plpgsql STABLE AS $$
DECLARE
    v_builds constant text[] := CASE WHEN o.attempts > 0 THEN @schema@.call_builds(o) END;
BEGIN
    RETURN v_builds[cardinality(v_builds)];
END $$;

-- call_touched_by: whether the build has executed the call, or the code that made it.
CREATE OR REPLACE FUNCTION @schema@.call_touched_by(o @schema@.tool_operations, p_build text) RETURNS boolean
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN p_build = ANY (@schema@.call_builds(o))
        OR (o.run_revision IS NOT NULL AND @schema@.run_build(o.run_id, o.created_at, NULL) = p_build) IS TRUE;
END $$;

-- run_touched_by: whether the run is pinned to the build, or the build has executed it or one of its calls. A build
-- that has only released the run does not count.
CREATE OR REPLACE FUNCTION @schema@.run_touched_by(p_run_id uuid, p_build text) RETURNS boolean
LANGUAGE plpgsql STABLE @plan_once@ AS $$
DECLARE
    r record;
BEGIN
    SELECT x.run_id, x.handler, x.lane INTO r FROM @schema@.agent_runs x WHERE x.run_id = p_run_id;
    IF @schema@.pin_of(r.lane) = p_build THEN
        RETURN true;
    ELSIF (SELECT p_build = ANY (l.refused_by) FROM @schema@.worker_leases l WHERE l.run_id = r.run_id) THEN
        IF EXISTS (SELECT FROM @schema@.run_journal j
                   WHERE j.run_id = r.run_id AND @schema@.run_build(r.run_id, j.at, NULL) = p_build) THEN
            RETURN true;
        END IF;
    ELSIF EXISTS (SELECT FROM @schema@.run_leases(r.run_id) e
                  WHERE @schema@.build_at(e.pod, r.handler, e.at, e.build_process) = p_build) THEN
        RETURN true;
    END IF;
    RETURN EXISTS (SELECT FROM @schema@.tool_operations o
                   WHERE o.run_id = r.run_id
                     AND CASE WHEN o.tool_name || '' = ANY (ARRAY(SELECT unnest(b.tools) FROM @schema@.builds b
                                                                  WHERE b.build = p_build))
                              THEN p_build = ANY (@schema@.call_builds(o)) END);
END $$;
