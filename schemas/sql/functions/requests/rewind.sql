-- last_of_chain: the run of a retry chain that no other run retries. Internal.
CREATE OR REPLACE FUNCTION @schema@.last_of_chain(p_chain uuid) RETURNS uuid
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN (SELECT h.run_id FROM @schema@.chain_of(p_chain) AS h(run_id)
            EXCEPT SELECT r.prev_run_id FROM @schema@.runs_of_chains(ARRAY[p_chain]) r);
END $$;

CREATE OR REPLACE FUNCTION @schema@.is_sdk_task(p_handler text) RETURNS boolean
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN EXISTS (SELECT FROM @schema@.registry g WHERE g.kind = 'handler' AND g.name = p_handler AND g.declaration ->> 'kind' = 'worker');
END $$;

-- replays_journal: whether a retry of this run replays its journal up to a cut. An SDK task does, and so does a task
-- whose handler has begun such a journal since the last fresh retry. Internal.
CREATE OR REPLACE FUNCTION @schema@.replays_journal(p_run_id uuid) RETURNS boolean
LANGUAGE plpgsql STABLE AS $$
DECLARE
    r record;
BEGIN
    SELECT x.handler, x.first_run_id INTO r FROM @schema@.agent_runs x WHERE x.run_id = p_run_id;
    RETURN @schema@.is_sdk_task(r.handler)
        OR (SELECT x.replays FROM @schema@.runs_of_chains(ARRAY[r.first_run_id]) x
            WHERE x.replays OR x.fresh ORDER BY x.created_at DESC LIMIT 1) IS TRUE;
END $$;

-- append_rewind: adds a rewind entry to the journal of this ended run, if it replays one. Internal.
-- The journal may be encrypted, so the pod works out which actions are meant (schemas/messages/journal.h).
-- The caller holds the task's lock.
CREATE OR REPLACE FUNCTION @schema@.append_rewind(p_run_id uuid, p_entry jsonb) RETURNS void
LANGUAGE plpgsql VOLATILE AS $$
BEGIN
    INSERT INTO @schema@.run_journal (run_id, revision, entries)
    SELECT r.run_id, greatest(r.revision, (SELECT max(j.revision) FROM @schema@.run_journal j WHERE j.run_id = r.run_id)) + 1,
           jsonb_build_array(p_entry)
    FROM @schema@.agent_runs r
    WHERE r.run_id = p_run_id AND @schema@.has_journal(r.first_run_id) AND @schema@.replays_journal(r.run_id);
END $$;

-- rewind_journal: makes a retry of this ended run forget the earliest of p_steps and every later action. Internal.
CREATE OR REPLACE FUNCTION @schema@.rewind_journal(p_run_id uuid, p_steps text[]) RETURNS void
LANGUAGE plpgsql VOLATILE AS $$
BEGIN
    -- The journal may know a call by the name under which an operator let it be adopted.
    p_steps := p_steps || ARRAY(SELECT unnest(@schema@.effect_steps(o.operation_id))
                                FROM @schema@.agent_runs r, unnest(p_steps) AS s(step), @schema@.operations_of_chain(r.first_run_id, s.step) o
                                WHERE r.run_id = p_run_id AND r.prev_run_id IS NOT NULL
                                EXCEPT SELECT unnest(p_steps));
    PERFORM @schema@.append_rewind(p_run_id, jsonb_build_object('type', 'rewind', 'steps', p_steps));
END $$;
