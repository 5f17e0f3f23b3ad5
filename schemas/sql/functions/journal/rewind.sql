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
