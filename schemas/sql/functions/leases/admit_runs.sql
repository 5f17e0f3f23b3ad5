-- is_crash_suspect(p_attempts, p_max_attempts): the run lost its pod twice in a row, or once with one attempt left. Internal.
-- A pod starts such runs one at a time, so that a run that kills its pod does not use up its neighbours' attempts.
CREATE OR REPLACE FUNCTION @schema@.is_crash_suspect(p_attempts integer, p_max_attempts integer) RETURNS boolean
LANGUAGE sql IMMUTABLE AS $$ SELECT p_attempts >= 2 OR (p_attempts = 1 AND p_max_attempts = 2) $$;

-- admit_runs: chooses which of the acquirable runs p_run_ids fit a pod's free capacity. Internal; the caller holds their locks.
--   p_slots     per entry of p_handlers, the number of steps that can start now
--   p_prefetch  per entry of p_handlers, the number of further runs that may wait in the pod
--   p_suspects  the number of crash suspects that may start; NULL means any number
-- o_prefetched is the part of o_admitted that will wait. Its attempt is not counted, so a run is never prefetched when it may
-- start only once or when its last lease expired. Such a run also ends the prefetch, which keeps the queue order.
CREATE OR REPLACE FUNCTION @schema@.admit_runs(p_run_ids uuid[], p_handlers text[], p_slots bigint[], p_prefetch bigint[],
    p_suspects integer, OUT o_admitted uuid[], OUT o_prefetched uuid[])
LANGUAGE plpgsql VOLATILE AS $$
BEGIN
    WITH candidates AS (
        SELECT i.ord, i.run_id, r.priority, array_position(p_handlers, r.handler) AS handler,
               r.max_attempts > 1 AND r.attempts = 0 AND l.owner IS NULL AND NOT l.ran_out AS may_wait,
               s.suspect, count(*) FILTER (WHERE s.suspect) OVER (ORDER BY i.ord) AS suspects
        FROM unnest(p_run_ids) WITH ORDINALITY AS i(run_id, ord)
        LEFT JOIN @schema@.agent_runs r ON r.run_id = i.run_id
        LEFT JOIN @schema@.worker_leases l ON l.run_id = i.run_id
        CROSS JOIN LATERAL (SELECT @schema@.is_crash_suspect(r.attempts, r.max_attempts)) AS s(suspect)
    ), queued AS (
        SELECT c.run_id, c.handler, c.may_wait,
               row_number() OVER (PARTITION BY c.handler ORDER BY c.priority DESC, c.ord) - p_slots[c.handler] AS excess
        FROM candidates c WHERE (c.suspect AND c.suspects > p_suspects) IS NOT TRUE
    ), decided AS (
        SELECT q.run_id, q.excess,
               bool_and(q.excess <= 0 OR (q.may_wait AND q.excess <= coalesce(p_prefetch[q.handler], 0)))
                   OVER (PARTITION BY q.handler ORDER BY q.excess) AS admitted
        FROM queued q
    )
    SELECT array_agg(d.run_id), array_agg(d.run_id) FILTER (WHERE d.excess > 0) INTO o_admitted, o_prefetched
    FROM decided d WHERE d.admitted;
END $$;

-- claim_window: how many ready runs of a handler a claim examines. admit_runs() prefetches nothing if the first run after the
-- free slots may start only once, so the rest need not be locked and measured. Internal.
CREATE OR REPLACE FUNCTION @schema@.claim_window(p_handler text, p_lane text, p_slots bigint, p_prefetch bigint,
    p_except uuid[]) RETURNS bigint
LANGUAGE plpgsql STABLE AS $$
BEGIN
    IF p_prefetch > 0 THEN
        PERFORM FROM @schema@.agent_runs r
        WHERE r.run_id = (SELECT y.run_id FROM @schema@.ready y
                          WHERE y.handler = p_handler AND y.lane = p_lane AND y.priority IS NOT NULL
                            AND y.run_id <> ALL (p_except)
                          ORDER BY y.priority DESC, y.tenant_id, y.since, y.run_id OFFSET p_slots LIMIT 1)
          AND r.max_attempts = 1;
        IF FOUND THEN
            RETURN p_slots;
        END IF;
    END IF;
    RETURN p_slots + p_prefetch;
END $$;

-- check_capacity(p_verb, p_handlers, p_slots, p_prefetch): raises 22023 unless the arrays are absent or parallel. Internal.
CREATE OR REPLACE FUNCTION @schema@.check_capacity(p_verb text, p_handlers text[], p_slots bigint[], p_prefetch bigint[])
RETURNS void LANGUAGE plpgsql IMMUTABLE AS $$
BEGIN
    IF coalesce(p_slots, p_prefetch) IS NOT NULL
       AND (cardinality(p_slots) = cardinality(p_handlers) AND cardinality(p_prefetch) = cardinality(p_handlers)
            AND 0 <= ALL (p_slots || p_prefetch)) IS NOT TRUE THEN
        RAISE EXCEPTION '%: p_slots and p_prefetch need one non-negative number per handler', p_verb USING ERRCODE = '22023';
    END IF;
END $$;
