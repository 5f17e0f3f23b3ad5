-- Keeps a retry from applying an older input of an ordered or debounced key after a newer one. Internal.

-- chain_effects: the names of the calls and steps of a run and its earlier runs that have had an effect, or may have.
CREATE OR REPLACE FUNCTION @schema@.chain_effects(p_run_id uuid) RETURNS text[]
LANGUAGE plpgsql STABLE AS $$
DECLARE
    v_first uuid := (SELECT r.first_run_id FROM @schema@.agent_runs r WHERE r.run_id = p_run_id);
BEGIN
    RETURN (SELECT array_agg(DISTINCT o.step_id) || @schema@.chain_steps(p_run_id) FROM @schema@.operations_of_chain(v_first) o
            WHERE o.compensates IS NULL AND NOT @schema@.is_bookkeeping(o)
              AND (o.status IN ('dispatching', 'unknown') OR (o.status = 'prepared' AND o.detached) OR @schema@.effect_remains(o)));
END $$;

-- why_superseded: NULL, or the reason not to execute the input of this run now. p_keys: its keys besides those of its chain.
-- A later run that failed counts only for effects that this one would still have, so the runs of an outage can be retried in order.
-- p_repeats: the run does not adopt its earlier calls.
CREATE OR REPLACE FUNCTION @schema@.why_superseded(p_run_id uuid, p_repeats boolean, p_keys uuid[] DEFAULT NULL) RETURNS text
LANGUAGE plpgsql STABLE AS $$
DECLARE
    v_fix   constant text := '; to apply the older input anyway, retry with --allow-superseded';
    f       @schema@.flow_runs;
    p       @schema@.flow_policies;
    v_first uuid := (SELECT r.first_run_id FROM @schema@.agent_runs r WHERE r.run_id = p_run_id);
    v_made  text[];
    v_gone  boolean;
    v_later uuid;
BEGIN
    SELECT * INTO f FROM @schema@.flow_runs x WHERE x.run_id = p_run_id;
    SELECT * INTO p FROM @schema@.flow_policies x WHERE x.handler = f.handler AND x.enabled AND (x.ordered OR x.debounce IS NOT NULL);
    IF NOT FOUND THEN
        RETURN NULL;
    ELSIF f.batch_size IS NOT NULL AND f.position < p.rekeyed_position THEN
        RETURN 'key_by has changed, so later runs may have superseded this batch' || v_fix;
    END IF;
    v_made := coalesce(CASE WHEN p_repeats IS NOT TRUE THEN array_remove(@schema@.chain_effects(p_run_id), '*') END, '{}');
    SELECT p_keys || array_agg(x.key), bool_or(x.superseded) INTO p_keys, v_gone
    FROM @schema@.flow_runs x WHERE x.run_id = ANY (ARRAY(SELECT @schema@.chain_of(v_first)));
    SELECT l.run_id INTO v_later FROM (SELECT DISTINCT unnest(p_keys)) k(key) CROSS JOIN LATERAL (
        SELECT x.run_id FROM @schema@.flow_runs x
        WHERE x.key = k.key AND x.state IN ('forming', 'admitted', 'charged', 'sharing') AND x.position > f.position
          AND (x.state <> 'sharing' OR NOT x.effects <@ v_made)
        UNION ALL
        SELECT x.run_id FROM @schema@.flow_runs x
        WHERE x.key = k.key AND x.state = 'ended' AND x.position > f.position AND NOT x.effects <@ v_made LIMIT 1) l LIMIT 1;
    RETURN CASE WHEN FOUND OR v_gone THEN concat('superseded by a later run of its key',
        (SELECT ' (task ' || r.task_id || ')' FROM @schema@.agent_runs r WHERE r.run_id = v_later), v_fix) END;
END $$;

-- superseded_refusal: as why_superseded(), before the retry of this run is created. The retry of a merged run may only collect a
-- result, so it is not refused. assign_keys() checks every retry again, under the lock of flow_apply().
CREATE OR REPLACE FUNCTION @schema@.superseded_refusal(p_run_id uuid, p_repeats boolean) RETURNS text
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN (SELECT @schema@.why_superseded(p_run_id, p_repeats) FROM @schema@.flow_runs f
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
    FOR g IN WITH gone AS (DELETE FROM @schema@.flow_runs x WHERE x.run_id = ANY (p_run_ids) RETURNING x.key, x.position, x.effects)
             SELECT x.key, max(x.position) AS position FROM gone x WHERE x.effects IS NOT NULL GROUP BY x.key ORDER BY x.key
    LOOP
        UPDATE @schema@.flow_runs f SET superseded = true
        WHERE f.key = g.key AND f.state = 'ended' AND f.position < g.position AND NOT f.superseded;
    END LOOP;
END $$;
