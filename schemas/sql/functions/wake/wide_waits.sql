-- Waits for any of many operations, at a cost that does not depend on their number. Internal; a writer holds the runs' locks.
--
-- From its first wide wait on, a run's operations are numbered without gaps as they settle. The wait stores the highest number that the
-- worker has seen, and an empty wait_operations. Times cannot replace the numbers, because the clock can be set back.

CREATE OR REPLACE FUNCTION @schema@.is_wide_wait(p_mode text, p_operations text[]) RETURNS boolean
LANGUAGE sql IMMUTABLE
RETURN p_mode = 'any' AND p_operations = '{}';

CREATE OR REPLACE FUNCTION @schema@.last_result_number(p_run_id uuid) RETURNS integer
LANGUAGE plpgsql STABLE @plan_queue@ SET enable_sort = off AS $$
BEGIN
    RETURN coalesce((SELECT o.result_number FROM @schema@.tool_operations o WHERE o.run_id = p_run_id AND o.result_number > 0
                     ORDER BY o.result_number DESC LIMIT 1), 0);
END $$;

-- number_results: every function that settles an operation of an active run calls this before wake_runs().
CREATE OR REPLACE FUNCTION @schema@.number_results(p_operation_ids text[]) RETURNS void
LANGUAGE plpgsql VOLATILE @plan_batch@ AS $$
DECLARE
    g      record;
    v_last integer;
BEGIN
    FOR g IN SELECT o.run_id, array_agg(o.operation_id ORDER BY o.settled_at NULLS FIRST, o.operation_id) AS ids
             FROM (SELECT * FROM @schema@.tool_operations x WHERE x.operation_id = ANY (p_operation_ids) OFFSET 0) o
             WHERE o.result_number IS NULL AND o.status IN ('succeeded', 'failed_final', 'cancelled') GROUP BY o.run_id
    LOOP
        CONTINUE WHEN (SELECT r.results_seen IS NULL OR r.status <> 'running' FROM @schema@.agent_runs r WHERE r.run_id = g.run_id);
        v_last := @schema@.last_result_number(g.run_id);
        UPDATE @schema@.tool_operations o SET result_number = v_last + u.n
        FROM unnest(g.ids) WITH ORDINALITY AS u(id, n) WHERE o.operation_id = ANY (ARRAY[u.id]);
    END LOOP;
END $$;

CREATE OR REPLACE FUNCTION @schema@.start_numbering(p_run_id uuid) RETURNS void
LANGUAGE plpgsql VOLATILE AS $$
BEGIN
    UPDATE @schema@.agent_runs r SET results_seen = 0 WHERE r.run_id = p_run_id AND r.results_seen IS NULL;
    IF FOUND THEN
        PERFORM @schema@.number_results(ARRAY(SELECT o.operation_id FROM @schema@.tool_operations o WHERE o.run_id = p_run_id));
    END IF;
END $$;

-- widen_wait: the wait that a commit has just stored ends with any result after number p_seen.
CREATE OR REPLACE FUNCTION @schema@.widen_wait(p_run_id uuid, p_seen integer) RETURNS void
LANGUAGE plpgsql VOLATILE AS $$
BEGIN
    PERFORM @schema@.start_numbering(p_run_id);
    UPDATE @schema@.agent_runs r SET wait_operations = '{}', results_seen = least(p_seen, @schema@.last_result_number(p_run_id))
    WHERE r.run_id = p_run_id AND r.wait_mode = 'any';
END $$;

-- waited_operations: a run's wait_operations or, for a wide wait, its unsettled operations. The latter reads all of the run's operations.
CREATE OR REPLACE FUNCTION @schema@.waited_operations(p_run_id uuid, p_operations text[]) RETURNS text[]
LANGUAGE plpgsql STABLE STRICT AS $$
BEGIN
    IF p_operations <> '{}' THEN
        RETURN p_operations;
    END IF;
    RETURN ARRAY(SELECT o.operation_id FROM (SELECT * FROM @schema@.tool_operations x WHERE x.run_id = p_run_id OFFSET 0) o
                 WHERE o.status IN ('prepared', 'dispatching', 'unknown') ORDER BY o.created_at, o.step_id);
END $$;

-- unseen_operations: what a woken run has to be shown if its worker has the results up to number p_seen. After a timeout that
-- includes the operations that it waited for, because an SDK uses a timeout to see whether detached calls have been sent.
CREATE OR REPLACE FUNCTION @schema@.unseen_operations(p_run_id uuid, p_seen integer, p_woke_reason text, p_waited text[]) RETURNS text[]
LANGUAGE plpgsql STABLE @plan_queue@ SET enable_sort = off AS $$
BEGIN
    RETURN ARRAY(SELECT o.operation_id FROM @schema@.tool_operations o WHERE o.run_id = p_run_id AND o.result_number > p_seen ORDER BY o.result_number)
           || CASE WHEN p_woke_reason = 'timeout' THEN @schema@.waited_operations(p_run_id, p_waited) END;
END $$;

-- results_since: the numbered operations that have settled at or after p_since.
CREATE OR REPLACE FUNCTION @schema@.results_since(p_run_id uuid, p_since timestamptz) RETURNS text[]
LANGUAGE plpgsql STABLE @plan_queue@ SET enable_sort = off AS $$
BEGIN
    RETURN @schema@.unseen_operations(p_run_id, coalesce((
        SELECT o.result_number FROM @schema@.tool_operations o WHERE o.run_id = p_run_id AND o.result_number > 0 AND o.settled_at < p_since
        ORDER BY o.result_number DESC LIMIT 1), 0), NULL, NULL);
END $$;
