-- Round robin among the tenants that have ready runs of one handler, lane and priority. Internal, for claim.

-- next_tenants: up to p_limit such tenants in name order, starting after p_after and wrapping around. One index probe each.
CREATE OR REPLACE FUNCTION @schema@.next_tenants(p_handler text, p_lane text, p_priority integer, p_after text,
    p_limit integer) RETURNS text[]
LANGUAGE plpgsql STABLE AS $$
DECLARE
    v_tenants text[] := '{}';
    v_tenant  text := p_after;
BEGIN
    WHILE cardinality(v_tenants) < p_limit LOOP
        v_tenant := coalesce(
            (SELECT y.tenant_id FROM @schema@.ready y
             WHERE y.handler = p_handler AND y.lane = p_lane AND y.priority = p_priority
             AND y.tenant_id > v_tenant ORDER BY y.tenant_id LIMIT 1),
            (SELECT y.tenant_id FROM @schema@.ready y
             WHERE y.handler = p_handler AND y.lane = p_lane AND y.priority = p_priority
             ORDER BY y.tenant_id LIMIT 1));
        EXIT WHEN v_tenant IS NULL OR v_tenant = v_tenants[1];
        v_tenants := v_tenants || v_tenant;
    END LOOP;
    RETURN v_tenants;
END $$;

-- take_turns: locks the leases of up to p_limit runs, one of each tenant in turn. p_except and p_suspects are as for claim.
CREATE OR REPLACE FUNCTION @schema@.take_turns(p_handler text, p_lane text, p_priority integer, p_limit integer,
    p_except uuid[], p_suspects integer, p_owner text) RETURNS uuid[]
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    v_tenants text[] := @schema@.next_tenants(p_handler, p_lane, p_priority,
                            current_setting(@schema@.turn_setting(p_handler || p_lane, p_priority), true), p_limit + 1);
    v_share   integer := ceil(p_limit::numeric / greatest(cardinality(v_tenants), 1));
    v_ids     uuid[];
BEGIN
    LOOP
        v_ids := ARRAY(
            SELECT c.run_id FROM unnest(v_tenants) WITH ORDINALITY AS u(tenant_id, ord)
            CROSS JOIN LATERAL (SELECT y.run_id, y.since
                                FROM @schema@.ready y JOIN @schema@.worker_leases l ON l.run_id = ANY (ARRAY[y.run_id])
                                WHERE y.handler = p_handler AND y.lane = p_lane AND y.priority = p_priority
                                  AND y.tenant_id = u.tenant_id
                                  AND y.run_id <> ALL (p_except) AND u.tenant_id <> ALL ((SELECT @schema@.paused_tenants())::text[])
                                  AND (l.owner IS NULL OR l.expires_at <= clock_timestamp()) AND @schema@.lingers(l.lingering, now()) IS NOT TRUE -- see claim
                                  AND (l.failed_on IS NULL OR NOT @schema@.is_for_another_pod(l.failed_on, p_owner, y.since))
                                  AND (NOT l.ran_out OR p_suspects IS DISTINCT FROM 0
                                       OR (SELECT NOT @schema@.is_crash_suspect(r.attempts, r.max_attempts)
                                           FROM @schema@.agent_runs r WHERE r.run_id = y.run_id))
                                ORDER BY y.since, y.run_id LIMIT v_share FOR NO KEY UPDATE OF l SKIP LOCKED) c
            ORDER BY row_number() OVER (PARTITION BY u.ord ORDER BY c.since, c.run_id), u.ord LIMIT p_limit);
        EXIT WHEN cardinality(v_ids) = p_limit OR v_share >= p_limit;
        v_share := v_share * 2; -- some tenants have less than their share
    END LOOP;
    RETURN v_ids;
END $$;

-- fair_share: p_run_ids were chosen in index order, which favours the first tenant. Replaces the runs of each handler and
-- priority that several tenants compete for. Returns NULL if there is no competition.
CREATE OR REPLACE FUNCTION @schema@.fair_share(p_run_ids uuid[], p_handlers text[], p_lanes text[],
    p_priorities integer[], p_tenants text[], p_except uuid[], p_suspects integer, p_owner text) RETURNS uuid[]
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    v_ids   uuid[];
    v_turns uuid[];
    g       record;
BEGIN
    FOR g IN SELECT q.* FROM (
                 SELECT u.handler, u.lane, u.priority, min(u.tenant_id) AS tenant_id,
                        array_agg(u.ord ORDER BY u.ord) AS positions
                 FROM unnest(p_handlers, p_lanes, p_priorities, p_tenants)
                      WITH ORDINALITY AS u(handler, lane, priority, tenant_id, ord)
                 GROUP BY u.handler, u.lane, u.priority) q
             WHERE EXISTS (SELECT FROM @schema@.ready y
                           WHERE y.handler = q.handler AND y.lane = q.lane AND y.priority = q.priority
                             AND y.tenant_id > q.tenant_id OFFSET 0)
    LOOP
        v_ids := coalesce(v_ids, p_run_ids);
        v_turns := @schema@.take_turns(g.handler, g.lane, g.priority, cardinality(g.positions),
                                       p_except, p_suspects, p_owner);
        v_turns := v_turns || ARRAY(SELECT p_run_ids[u.n] FROM unnest(g.positions) AS u(n) WHERE p_run_ids[u.n] <> ALL (v_turns));
        FOR n IN 1 .. cardinality(g.positions) LOOP
            v_ids[g.positions[n]] := v_turns[n];
        END LOOP;
    END LOOP;
    RETURN v_ids;
END $$;

-- end_turns: records the tenants served last. Runs that were chosen but did not fit the pod keep their turn.
-- p_lanes is parallel to p_chosen, the result of fair_share().
CREATE OR REPLACE FUNCTION @schema@.end_turns(p_run_ids uuid[], p_outcomes text[], p_chosen uuid[], p_lanes text[])
RETURNS void
LANGUAGE plpgsql VOLATILE AS $$
BEGIN
    PERFORM set_config(@schema@.turn_setting(r.handler || u.lane, r.priority),
                       (array_agg(r.tenant_id ORDER BY u.ord DESC))[1], false)
    FROM (SELECT i.*, p_lanes[array_position(p_chosen, i.run_id)] AS lane
          FROM unnest(p_run_ids, p_outcomes) WITH ORDINALITY AS i(run_id, outcome, ord)) u
    LEFT JOIN @schema@.agent_runs r ON r.run_id = u.run_id
    WHERE u.outcome <> 'not_ready' GROUP BY r.handler, u.lane, r.priority;
END $$;
