-- Keeps a retry from applying an older input of an ordered or debounced key after a newer one. Internal.

-- has_effect: whether an operation of an ended run has had an effect that is not undone, or may have one.
-- p_reusable leaves out a child whose result is stale. Finding that out reads the child's family.
CREATE OR REPLACE FUNCTION @schema@.has_effect(o @schema@.tool_operations, p_reusable boolean) RETURNS boolean
LANGUAGE plpgsql STABLE AS $$
BEGIN
    IF o.compensates IS NOT NULL OR @schema@.is_bookkeeping(o) THEN
        RETURN false;
    ELSIF o.status <> 'succeeded' THEN
        RETURN o.status IN ('dispatching', 'unknown') OR (o.status = 'prepared' AND o.detached);
    END IF;
    RETURN CASE WHEN p_reusable THEN @schema@.effect_remains(o) ELSE NOT @schema@.is_reversed(o) END;
END $$;

-- chain_effects: the names of the calls and steps of a run, its earlier runs and their failed children that have had an effect, or
-- may have. The earlier links of a child that continued as new may have done anything.
CREATE OR REPLACE FUNCTION @schema@.chain_effects(p_run_id uuid) RETURNS text[]
LANGUAGE plpgsql STABLE AS $$
DECLARE
    v_first uuid := (SELECT r.first_run_id FROM @schema@.agent_runs r WHERE r.run_id = p_run_id);
BEGIN
    RETURN (SELECT array_agg(DISTINCT e.name) || @schema@.chain_steps(p_run_id)
            FROM @schema@.chain_of(v_first) AS h(run_id), @schema@.attached_runs(h.run_id) n, LATERAL (
                SELECT n.path || o.step_id FROM @schema@.tool_operations o
                WHERE o.run_id = n.run_id AND @schema@.has_effect(o, true)
                UNION ALL
                SELECT '*' WHERE n.path <> '' AND @schema@.is_later_link(n.run_id) OFFSET 0) AS e(name));
END $$;

-- last_attempted: of the later inputs of a run's ordered key, the last that a handler has received, that failed or was cancelled,
-- and that is not being retried. Returns its latest run, or NULL. A batch is represented by its members. p_keys: see why_superseded().
-- p_first: the first such input instead.
CREATE OR REPLACE FUNCTION @schema@.last_attempted(p_run_id uuid, p_keys uuid[] DEFAULT NULL, p_first boolean DEFAULT false) RETURNS uuid
LANGUAGE plpgsql STABLE @plan_once@ AS $$
DECLARE
    f       @schema@.flow_runs;
    v_chain uuid[];
BEGIN
    SELECT * INTO f FROM @schema@.flow_runs x WHERE x.run_id = p_run_id;
    IF NOT FOUND OR NOT @schema@.is_ordered(f.handler) THEN
        RETURN NULL;
    END IF;
    v_chain := ARRAY(SELECT @schema@.chain_of(r.first_run_id) FROM @schema@.agent_runs r WHERE r.run_id = p_run_id);
    RETURN (SELECT l.run_id FROM (SELECT unnest(p_keys) UNION SELECT x.key FROM @schema@.flow_runs x WHERE x.run_id = ANY (v_chain)) k(key)
            CROSS JOIN LATERAL (
                SELECT y.run_id, x.position
                FROM ((SELECT * FROM @schema@.flow_runs a WHERE p_first AND a.key = k.key AND a.attempted AND a.position > f.position
                       ORDER BY a.position OFFSET 0)
                      UNION ALL
                      (SELECT * FROM @schema@.flow_runs a WHERE NOT p_first AND a.key = k.key AND a.attempted AND a.position > f.position
                       ORDER BY a.position DESC OFFSET 0)) x
                CROSS JOIN LATERAL (SELECT @schema@.last_of_chain(r.first_run_id) FROM @schema@.agent_runs r
                                    WHERE r.run_id = x.run_id OFFSET 0) y(run_id)
                WHERE (x.batch_size IS NULL OR x.state = 'sharing')
                  AND (SELECT r.status IN ('failed', 'cancelled') FROM @schema@.agent_runs r WHERE r.run_id = y.run_id)
                  AND (SELECT m.merged_into = ANY (v_chain) FROM @schema@.flow_runs m WHERE m.run_id = y.run_id) IS NOT TRUE
                LIMIT 1) l -- the lateral join keeps the order; sorting here would read every later run
            ORDER BY CASE WHEN p_first THEN l.position ELSE -l.position END LIMIT 1);
END $$;

-- followed_by: the p_followed_by of the retry that created this run.
CREATE OR REPLACE FUNCTION @schema@.followed_by(p_run_id uuid) RETURNS uuid
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN (SELECT min(e.detail ->> 'followed_by') FILTER (WHERE e.kind = 'created') FROM @schema@.run_events e WHERE e.run_id = p_run_id)::uuid;
END $$;

-- rows_overwritten: for a batch or its member, whether a later input with the record key of one of its inputs may have been written
-- and will not be written again. NULL if an input has no record key, so that any later input may be the same row.
CREATE OR REPLACE FUNCTION @schema@.rows_overwritten(f @schema@.flow_runs, p_followed_by uuid) RETURNS boolean
LANGUAGE plpgsql STABLE AS $$
DECLARE
    v_followed bigint := (SELECT x.position FROM @schema@.flow_runs x WHERE x.run_id = p_followed_by);
    v_stopped  boolean := @schema@.stops_key(f.run_id);
    v_rows     bigint[];
    v_last     bigint;
BEGIN
    SELECT array_agg(m.row_key), max(m.position) INTO v_rows, v_last
    FROM (SELECT f.row_key, f.position WHERE f.batch_size IS NULL UNION ALL SELECT x.row_key, x.position FROM @schema@.members_of(f.run_id) x) m;
    IF (num_nulls(VARIADIC v_rows) = 0) IS NOT TRUE THEN
        RETURN NULL;
    END IF;
    RETURN EXISTS (
        SELECT FROM unnest(v_rows) AS u(row_key)
        CROSS JOIN LATERAL (SELECT * FROM @schema@.flow_runs x WHERE x.row_key = u.row_key AND x.position > v_last AND x.state <> 'waiting' OFFSET 0) l
        WHERE l.tenant_id = f.tenant_id AND l.handler = f.handler
          AND (l.effects IS NOT NULL OR (NOT v_stopped AND (l.state = 'merged' OR (l.attempted AND (
                   (l.position <= v_followed) IS NOT TRUE OR (l.item IS NOT NULL AND @schema@.batch_has_effects(l.merged_into))))))));
END $$;

-- why_superseded: NULL, or the reason not to execute the input of this run now. p_keys: its keys besides those of its chain.
-- Every later run that has started counts. So that the runs of an outage can be retried in order, those that are being retried, or
-- are not after p_followed_by, count only for effects that their retries would adopt and this run would still have.
-- p_repeats: the run does not adopt its earlier calls.
CREATE OR REPLACE FUNCTION @schema@.why_superseded(p_run_id uuid, p_repeats boolean, p_followed_by uuid,
    p_keys uuid[] DEFAULT NULL) RETURNS jsonb
LANGUAGE plpgsql STABLE AS $$
DECLARE
    f       @schema@.flow_runs;
    p       @schema@.flow_policies;
    v_first uuid := (SELECT r.first_run_id FROM @schema@.agent_runs r WHERE r.run_id = p_run_id);
    v_made  text[] := '{}';
    v_gone  boolean;
    v_newer boolean;
    v_later uuid;
BEGIN
    SELECT * INTO f FROM @schema@.flow_runs x WHERE x.run_id = p_run_id;
    SELECT * INTO p FROM @schema@.flow_policies x WHERE x.handler = f.handler AND x.enabled AND (x.ordered OR x.debounce IS NOT NULL);
    IF NOT FOUND THEN
        RETURN NULL;
    END IF;
    v_newer := @schema@.rows_overwritten(f, p_followed_by);
    IF v_newer IS NOT TRUE AND @schema@.stops_key(p_run_id) THEN
        RETURN NULL;
    ELSIF f.batch_size IS NOT NULL AND f.position < p.rekeyed_position THEN
        RETURN @schema@.reason('batch_rekeyed');
    END IF;
    SELECT p_keys || array_agg(x.key), bool_or(x.superseded) INTO p_keys, v_gone
    FROM @schema@.flow_runs x WHERE x.run_id = ANY (ARRAY(SELECT @schema@.chain_of(v_first)));
    IF NOT v_newer AND NOT v_gone THEN
        RETURN NULL;
    END IF;
    -- chain_effects() reads the run's family, so it is left out unless there is something to compare.
    IF p_repeats IS NOT TRUE AND EXISTS (
        SELECT FROM unnest(p_keys) k(key) CROSS JOIN LATERAL (
            SELECT FROM @schema@.flow_runs x WHERE x.key = k.key AND x.state = 'sharing' AND x.position > f.position
            UNION ALL
            SELECT FROM @schema@.flow_runs x
            WHERE x.key = k.key AND x.state = 'ended' AND x.position > f.position AND x.effects IS NOT NULL
            LIMIT 1) l) THEN
        v_made := coalesce(array_remove(@schema@.chain_effects(p_run_id), '*'), '{}');
    END IF;
    SELECT l.run_id INTO v_later FROM (SELECT DISTINCT unnest(p_keys)) k(key) CROSS JOIN LATERAL (
        SELECT x.run_id FROM @schema@.flow_runs x
        WHERE x.key = k.key AND x.state IN ('forming', 'admitted', 'charged', 'sharing') AND x.position > f.position
          AND (x.state <> 'sharing' OR NOT x.effects <@ v_made)
        UNION ALL
        SELECT x.run_id FROM @schema@.flow_runs x
        WHERE x.key = k.key AND x.state = 'ended' AND x.position > f.position AND NOT x.effects <@ v_made LIMIT 1) l LIMIT 1;
    IF FOUND OR v_gone THEN
        RETURN coalesce((SELECT @schema@.reason('superseded_by', r.task_id) FROM @schema@.agent_runs r
                         WHERE r.run_id = v_later), @schema@.reason('superseded'));
    END IF;
    v_later := @schema@.last_attempted(p_run_id, p_keys);
    IF @schema@.stops_key(v_later) OR (SELECT x.position FROM @schema@.flow_runs x WHERE x.run_id = v_later)
       <= (SELECT x.position FROM @schema@.flow_runs x WHERE x.run_id = p_followed_by) THEN
        RETURN NULL;
    END IF;
    RETURN (SELECT @schema@.reason('superseded_by_failure', r.task_id)
            FROM @schema@.agent_runs r WHERE r.run_id = v_later);
END $$;

-- superseded_refusal: as why_superseded(), before the retry of this run is created. The retry of a merged run may only collect a
-- result, so it is not refused. assign_keys() checks every retry again, under the lock of flow_apply().
CREATE OR REPLACE FUNCTION @schema@.superseded_refusal(p_run_id uuid, p_repeats boolean,
    p_followed_by uuid DEFAULT NULL) RETURNS jsonb
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN (SELECT @schema@.why_superseded(p_run_id, p_repeats, p_followed_by) FROM @schema@.flow_runs f
            WHERE f.run_id = p_run_id AND (p_repeats OR f.merged_into IS NULL OR (f.item IS NULL AND @schema@.is_batch(f.merged_into))));
END $$;

-- allows_superseded: whether this run, or a run above it, was created by a retry with allow_superseded.
CREATE OR REPLACE FUNCTION @schema@.allows_superseded(p_run_id uuid) RETURNS boolean
LANGUAGE plpgsql STABLE AS $$
DECLARE
    v_detail jsonb;
BEGIN
    WHILE p_run_id IS NOT NULL LOOP
        SELECT (array_agg(e.detail) FILTER (WHERE e.kind = 'created'))[1] INTO v_detail FROM @schema@.run_events e WHERE e.run_id = p_run_id;
        p_run_id := (v_detail ->> 'parent_run_id')::uuid;
    END LOOP;
    RETURN (v_detail ? 'allow_superseded') IS TRUE;
END $$;

-- purge_flow_runs: deletes the rows of purged runs. The earlier runs of their keys stay superseded.
CREATE OR REPLACE FUNCTION @schema@.purge_flow_runs(p_run_ids uuid[]) RETURNS void
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    g record;
BEGIN
    FOR g IN WITH gone AS (DELETE FROM @schema@.flow_runs x WHERE x.run_id = ANY (p_run_ids) RETURNING x.key, x.position, x.effects, x.attempted)
             SELECT x.key, max(x.position) AS position FROM gone x WHERE x.effects IS NOT NULL OR x.attempted GROUP BY x.key ORDER BY x.key
    LOOP
        UPDATE @schema@.flow_runs f SET superseded = true
        WHERE f.key = g.key AND f.state = 'ended' AND f.position < g.position AND NOT f.superseded;
    END LOOP;
END $$;
