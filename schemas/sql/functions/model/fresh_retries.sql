-- A fresh retry separates the runs before it from the runs after it. Internal; these functions write nothing.

-- was_called_off: whether the run was cancelled, other than by a parent that failed.
CREATE OR REPLACE FUNCTION @schema@.was_called_off(p_run_id uuid) RETURNS boolean
LANGUAGE plpgsql STABLE AS $$
BEGIN
    WHILE (SELECT r.status = 'cancelled' FROM @schema@.agent_runs r WHERE r.run_id = p_run_id) LOOP
        p_run_id := (SELECT c.parent_run_id FROM @schema@.child_runs c WHERE c.run_id = p_run_id LIMIT 1);
    END LOOP;
    RETURN p_run_id IS NULL;
END $$;

-- fresh_since: when the last fresh retry of a chain was created, or -infinity. Later retries continue it, and adopt nothing older.
-- Cancelling a fresh retry withdraws the request to repeat every effect.
CREATE OR REPLACE FUNCTION @schema@.fresh_since(p_chain uuid) RETURNS timestamptz
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN coalesce((SELECT max(r.created_at) FROM @schema@.runs_of_chains(ARRAY[p_chain]) r
                     WHERE CASE WHEN r.fresh THEN NOT @schema@.was_called_off(r.run_id) END), '-infinity');
END $$;

-- superseded_runs: the runs of a chain that precede fresh_since().
CREATE OR REPLACE FUNCTION @schema@.superseded_runs(p_chain uuid) RETURNS uuid[]
LANGUAGE plpgsql STABLE AS $$
DECLARE
    v_since timestamptz := @schema@.fresh_since(p_chain);
BEGIN
    RETURN ARRAY(SELECT r.run_id FROM @schema@.runs_of_chains(ARRAY[p_chain]) r WHERE v_since > '-infinity' AND r.created_at < v_since);
END $$;

-- completed_before: when a fresh retry last began to repeat a run that had succeeded; NULL if none has.
-- Only an operator rolls back older effects.
CREATE OR REPLACE FUNCTION @schema@.completed_before(p_run_id uuid) RETURNS timestamptz
LANGUAGE plpgsql STABLE AS $$
DECLARE
    v_chain uuid := (SELECT r.first_run_id FROM @schema@.agent_runs r WHERE r.run_id = p_run_id);
BEGIN
    RETURN (WITH runs AS (SELECT r.status, r.fresh, r.created_at
                          FROM @schema@.runs_of_chains(ARRAY[v_chain]) r)
            SELECT max((SELECT min(f.created_at) FROM runs f WHERE f.fresh AND f.created_at > s.created_at))
            FROM runs s WHERE s.status = 'succeeded');
END $$;

-- builds_on_success: whether the run is a retry that has inherited the effects of a successful run, as with retry --from.
-- Its failure is no reason to undo those. A child is left to its parent.
CREATE OR REPLACE FUNCTION @schema@.builds_on_success(p_run_id uuid) RETURNS boolean
LANGUAGE plpgsql STABLE AS $$
DECLARE
    v_chain uuid := (SELECT r.first_run_id FROM @schema@.agent_runs r WHERE r.run_id = p_run_id);
BEGIN
    IF v_chain = p_run_id OR EXISTS (SELECT FROM @schema@.parent_operations(v_chain)) THEN
        RETURN false;
    END IF;
    RETURN (SELECT r.status = 'succeeded' AND (b.b).requested_by IS NULL
            FROM @schema@.runs_of_chains(ARRAY[v_chain]) r,
                 LATERAL (SELECT (SELECT x FROM @schema@.rollbacks x WHERE x.run_id = r.run_id) OFFSET 0) AS b(b)
            WHERE r.status = 'succeeded' OR r.fresh OR (b.b).run_id IS NOT NULL ORDER BY r.created_at DESC LIMIT 1) IS TRUE;
END $$;
