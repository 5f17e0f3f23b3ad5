-- The journal and the input of a run.

-- join_input: the inverse of split_input(). It joins text, because jsonb_set() would copy the whole input for each part.
CREATE OR REPLACE FUNCTION @schema@.join_input(p_input jsonb, p_mark text) RETURNS jsonb
LANGUAGE plpgsql STABLE AS $$
DECLARE
    v_pieces text[] := string_to_array(p_input::text, p_mark);
    v_part   text;
BEGIN
    FOR n IN 2 .. cardinality(v_pieces) LOOP
        SELECT p.value INTO STRICT v_part FROM @schema@.input_parts p WHERE p.id = left(v_pieces[n], 64);
        v_pieces[n] := v_part || substr(v_pieces[n], 65);
    END LOOP;
    RETURN array_to_string(v_pieces, '')::jsonb;
END $$;

-- whole_input: takes two columns of one row, which the calling statement must have read itself: parts vanish with their last holder.
CREATE OR REPLACE FUNCTION @schema@.whole_input(p_input jsonb, p_parts jsonb) RETURNS jsonb
LANGUAGE sql STABLE
RETURN CASE WHEN p_parts IS NULL THEN p_input ELSE @schema@.join_input(p_input, p_parts ->> 'mark') END;

-- has_journal: whether any run of a retry chain has written to its journal. Internal.
CREATE OR REPLACE FUNCTION @schema@.has_journal(p_first_run_id uuid) RETURNS boolean
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN EXISTS (SELECT FROM @schema@.chain_of(p_first_run_id) AS h(run_id)
                   CROSS JOIN LATERAL (SELECT FROM @schema@.run_journal j WHERE j.run_id = h.run_id LIMIT 1) x);
END $$;

-- journal_of: a run's journal rows in the revisions (p_since, p_until]. Without p_since, also those of the runs that it
-- retries (depth 1 and up), back to the last fresh retry. Internal.
CREATE OR REPLACE FUNCTION @schema@.journal_of(p_run_id uuid, p_since bigint, p_until bigint)
RETURNS TABLE (depth integer, run_id uuid, revision bigint, entries jsonb)
LANGUAGE sql STABLE AS $$
    WITH RECURSIVE chain(depth, run_id) AS (
        SELECT 0, p_run_id
        UNION ALL
        SELECT c.depth + 1, (SELECT r.prev_run_id FROM @schema@.agent_runs r WHERE r.run_id = c.run_id AND NOT r.fresh)
        FROM chain c WHERE c.run_id IS NOT NULL AND p_since IS NULL)
    SELECT c.depth, j.run_id, j.revision, @schema@.whole_input(j.entries, j.input_parts)
    FROM chain c CROSS JOIN LATERAL (SELECT * FROM @schema@.run_journal x
                                     WHERE x.run_id = c.run_id AND x.revision > coalesce(p_since, 0) OFFSET 0) j
    WHERE c.depth > 0 OR j.revision <= p_until
$$;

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
