-- keep_requests: what records were answered, for every later delivery. Internal, for submit, cancel and retry.
-- Inserted in key order. A key that another transaction used since this one looked is nobody's decision to make here: the
-- whole call is repeated (40001) and then finds it. Items without a key are skipped.
CREATE OR REPLACE FUNCTION @schema@.keep_requests(p_t timestamptz, p_verb text, p_tenants text[], p_keys text[],
    p_digests text[], p_sources text[], p_tasks text[], p_run_ids uuid[], p_outcomes text[], p_details jsonb[],
    p_bys text[], p_records jsonb[] DEFAULT NULL, p_until timestamptz DEFAULT NULL) RETURNS void
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    v_due  integer := coalesce(num_nonnulls(VARIADIC p_keys), 0);
    v_rows integer;
BEGIN
    IF v_due = 0 THEN
        -- All were answered from what others wrote: that must be as durable as this answer is, as by barrier().
        PERFORM @schema@.write_barrier();
        RETURN;
    END IF;
    INSERT INTO @schema@.requests (tenant_id, request_key, verb, digest, source, task_id, run_id, outcome, detail, record,
                                   waiting_until, requested_by, created_at)
    SELECT p_tenants[n], p_keys[n], p_verb, p_digests[n], p_sources[n], p_tasks[n], p_run_ids[n], p_outcomes[n], p_details[n],
           CASE WHEN p_outcomes[n] = 'waiting' THEN p_records[n] END, CASE WHEN p_outcomes[n] = 'waiting' THEN p_until END,
           CASE WHEN @schema@.too_long('by', p_bys[n]) IS NULL THEN p_bys[n] END, p_t
    FROM generate_series(1, cardinality(p_keys)) n WHERE p_keys[n] IS NOT NULL
    ORDER BY 1, 2
    ON CONFLICT DO NOTHING;
    GET DIAGNOSTICS v_rows = ROW_COUNT;
    IF v_rows < v_due THEN
        RAISE EXCEPTION '%: a request key was used by another transaction at this moment', p_verb USING ERRCODE = '40001';
    END IF;
END $$;

-- request_keys(p_keys, p_own): where a record's key is kept. A producer's own request_id is in a space of its own, 'r:',
-- whether the caller has put it there or not: it must never meet the position of somebody else's record.
CREATE OR REPLACE FUNCTION @schema@.request_keys(p_keys text[], p_own boolean[]) RETURNS text[]
LANGUAGE plpgsql IMMUTABLE AS $$
BEGIN
    FOR n IN 1 .. coalesce(cardinality(p_keys), 0) LOOP
        IF p_own[n] AND p_keys[n] NOT LIKE 'r:%' THEN
            p_keys[n] := 'r:' || p_keys[n];
        END IF;
    END LOOP;
    RETURN p_keys;
END $$;

-- requests_of_task: the stored requests of a task; p_tenant NULL means any tenant. A request that created a run is not indexed
-- by task, but it has the run's creation time.
CREATE OR REPLACE FUNCTION @schema@.requests_of_task(p_tenant text, p_task text) RETURNS SETOF @schema@.requests
LANGUAGE plpgsql STABLE AS $$
DECLARE
    v_tenants text[] := CASE WHEN p_tenant IS NULL THEN @schema@.tenants() ELSE ARRAY[p_tenant] END;
BEGIN
    RETURN QUERY
    SELECT q.* FROM (SELECT * FROM @schema@.requests a WHERE a.task_id = p_task AND a.outcome <> 'created' OFFSET 0) q
    WHERE q.tenant_id = coalesce(p_tenant, q.tenant_id)
    UNION ALL
    SELECT q.* FROM @schema@.agent_runs r
    CROSS JOIN LATERAL (SELECT * FROM @schema@.requests a
                        WHERE a.created_at = r.created_at AND a.run_id = r.run_id AND a.outcome = 'created' OFFSET 0) q
    WHERE r.tenant_id = ANY (v_tenants) AND r.task_id = p_task;
END $$;

-- check_records: two items of one task or one request key in a batch are a bug of the caller (22023).
CREATE OR REPLACE FUNCTION @schema@.check_records(p_verb text, p_tenants text[], p_tasks text[], p_keys text[])
RETURNS void LANGUAGE plpgsql IMMUTABLE AS $$
BEGIN
    IF cardinality(p_tenants) < 2 THEN
        RETURN;
    END IF;
    IF EXISTS (SELECT 1 FROM unnest(p_tenants, p_tasks) AS u(tenant_id, task_id)
               WHERE u.tenant_id IS NOT NULL AND u.task_id IS NOT NULL GROUP BY u.tenant_id, u.task_id HAVING count(*) > 1)
       OR EXISTS (SELECT 1 FROM unnest(p_tenants, p_keys) AS u(tenant_id, request_key)
                  WHERE u.tenant_id IS NOT NULL AND u.request_key IS NOT NULL
                  GROUP BY u.tenant_id, u.request_key HAVING count(*) > 1) THEN
        RAISE EXCEPTION '%: a task or a request key is named twice', p_verb USING ERRCODE = '22023';
    END IF;
END $$;

-- record_too_old(p_source, p_oldest): whether a record is older than that, by the time in its source
-- (topic/partition/offset/timestamp ms); what came from elsewhere has no age. Its key may have been forgotten: what it was
-- answered is not known any more, so it is never applied.
CREATE OR REPLACE FUNCTION @schema@.record_too_old(p_source text, p_oldest timestamptz) RETURNS boolean
LANGUAGE sql IMMUTABLE AS $$
    -- The regular expression is slow, so only old records reach it.
    SELECT CASE WHEN octet_length(split_part(p_source, '/', -1)) NOT BETWEEN 1 AND 15
                     OR ltrim(split_part(p_source, '/', -1), '0123456789') <> '' THEN false
                WHEN coalesce(to_timestamp(split_part(p_source, '/', -1)::float8 / 1000) < p_oldest, false)
                    THEN p_source ~ '/[0-9]+/[0-9]+/[0-9]+$'
                ELSE false END
$$;

-- prune_requests(p_t, p_limit) → integer: forgets answers, a day after the last record that could ask for them is too old:
-- a record's time is its producer's, and that clock may be ahead.
CREATE OR REPLACE FUNCTION @schema@.prune_requests(p_t timestamptz, p_limit integer) RETURNS integer
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    v_before timestamptz := @schema@.request_horizon(p_t);
    m        @schema@.history_marks;
    v_oldest timestamptz;
    v_newest timestamptz;
    v_pruned integer := 0;
BEGIN
    -- Two sweeps can overlap, and neither may wait for the other's marks.
    IF NOT pg_try_advisory_xact_lock(hashtextextended('@schema@.prune_requests', 0)) THEN
        RETURN 0;
    END IF;
    m := @schema@.advance_history_marks();
    -- The stored position spares the scan the dead entries of pruned requests. It stays at a request that is skipped.
    v_oldest := (SELECT k.created_at FROM @schema@.requests k WHERE k.created_at >= m.requests_from ORDER BY k.created_at LIMIT 1);
    IF v_oldest < v_before THEN
        -- Chosen once: a sub-select that locks and skips would give others each time that a join asks it again.
        WITH gone AS (DELETE FROM @schema@.requests q WHERE q.ctid = ANY (ARRAY(
            SELECT k.ctid FROM @schema@.requests k
            WHERE k.created_at >= v_oldest AND k.created_at < v_before AND k.outcome <> 'waiting' AND k.letter_due IS NULL
            ORDER BY k.created_at LIMIT p_limit FOR UPDATE SKIP LOCKED)) RETURNING q.created_at)
        SELECT count(*), max(g.created_at) INTO v_pruned, v_newest FROM gone g;
    END IF;
    IF v_pruned > 0 OR least(v_oldest, m.settled_at) > m.requests_from THEN
        UPDATE @schema@.history_marks h
        SET requests_from = least(v_oldest, m.settled_at),
            forgotten_until = greatest(h.forgotten_until, v_newest + (@schema@.oldest_record(p_t) - v_before))
        WHERE h.the_one;
    END IF;
    RETURN v_pruned;
END $$;
