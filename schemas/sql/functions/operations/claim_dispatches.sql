-- claim_dispatches(p_verb, p_which, …) → claimed rows                        internal, @schema@
--
-- claim_operations (p_which 'new') and claim_unknown ('again'): one way to lock, to answer a token that is asked again, and to
-- share out what a tool may be given. They differ in what may be claimed.
-- Locks: token (advisory), gate (shared), tool_limits and operations (SKIP LOCKED); rarely those of
--        review_claimed_calls() and withhold_called_off().
CREATE OR REPLACE FUNCTION @schema@.claim_dispatches(p_verb text, p_which text, p_owner text, p_token uuid, p_limit integer,
    p_ttl_ms bigint, p_tools text[], p_operation_ids text[], p_careful boolean)
RETURNS TABLE (
    item integer, outcome text, operation_id text, run_id uuid, tenant_id text, task_id text, step_id text,
    effect_version integer, tool_name text, request_digest text, request_body jsonb, external_key text,
    capability text, declaration jsonb, revision bigint, attempt integer, attempts_not_sent integer, epoch bigint,
    dispatch_until timestamptz, ttl_ms bigint, traceparent text, tracestate text, timeline bigint)
LANGUAGE plpgsql VOLATILE AS $$
#variable_conflict use_column
DECLARE
    v_allowed  jsonb;
    v_tools    text[];
    v_failing  jsonb;
    v_probes   text[] := '{}';
    v_locked   text[];
    v_ids      text[];
    v_outcomes text[];
    v_free     text[];
    v_found    integer;
    t          timestamptz;
    v_until    timestamptz;
BEGIN
    PERFORM @schema@.claim_check(p_verb, p_owner, p_token, p_limit, p_ttl_ms, p_operation_ids);
    PERFORM @schema@.note_claim_duration(p_ttl_ms);
    SELECT a.ids, a.outcomes INTO v_ids, v_outcomes FROM @schema@.claim_again(p_owner, p_token) a;
    IF v_ids IS NOT NULL THEN
        RETURN QUERY SELECT * FROM @schema@.claim_answer(v_ids, v_outcomes, clock_timestamp());
        RETURN;
    END IF;
    IF NOT @schema@.gate_open() THEN
        PERFORM @schema@.claim_take(p_owner, p_token, NULL, clock_timestamp(), NULL);
        RETURN QUERY SELECT * FROM @schema@.claim_answer(ARRAY[NULL::text], ARRAY['gate_closed'], clock_timestamp());
        RETURN;
    END IF;

    v_tools := @schema@.claim_tools(p_tools, p_operation_ids);
    v_allowed := @schema@.tool_allowance(v_tools);
    IF v_allowed <> '{}' AND p_which = 'new' THEN
        PERFORM @schema@.release_keyed_calls(m, clock_timestamp()) FROM @schema@.tool_limits m
         WHERE m.tool_name = ANY (v_tools) AND m.key_interval IS NOT NULL AND (v_allowed ->> m.tool_name)::integer > 0;
    END IF;
    SELECT jsonb_object_agg(p.tool_name, 0) INTO v_failing FROM @schema@.tool_pauses p
     WHERE p.tool_name = ANY (v_tools) AND p.probe_at IS NOT NULL;
    v_until := clock_timestamp() + p_ttl_ms * interval '1 millisecond';
    IF v_failing IS NOT NULL AND p_operation_ids IS NULL THEN
        v_probes := @schema@.choose_probes(p_which, ARRAY(SELECT jsonb_object_keys(v_failing)), v_allowed, p_limit, v_until, p_owner);
    END IF;
    v_allowed := v_allowed || coalesce(v_failing, '{}');
    IF p_operation_ids IS NULL THEN
        v_locked := v_probes || @schema@.claim_choose(p_which, @schema@.spare(p_limit, p_careful) - cardinality(v_probes), v_tools,
                                                      v_allowed, v_until, p_owner);
    ELSE
        SELECT array_agg(l.operation_id) INTO v_locked FROM (
            SELECT o.operation_id FROM @schema@.tool_operations o WHERE o.operation_id = ANY (p_operation_ids)
             ORDER BY o.operation_id FOR NO KEY UPDATE SKIP LOCKED) l;
    END IF;
    IF p_which = 'again' AND v_locked <> '{}' THEN
        PERFORM @schema@.withhold_called_off(v_locked);
    END IF;
    IF v_locked <> '{}' AND EXISTS (SELECT FROM @schema@.approval_rules a WHERE a.tool_name = ANY (v_tools)) THEN
        PERFORM @schema@.review_claimed_calls(v_locked, p_careful);
    END IF;

    t := clock_timestamp();
    v_until := t + p_ttl_ms * interval '1 millisecond';
    SELECT array_agg(d.id ORDER BY d.ord), array_agg(d.outcome ORDER BY d.ord),
           array_agg(d.id) FILTER (WHERE d.outcome = 'claimed')
      INTO v_ids, v_outcomes, v_free
      FROM (SELECT e.ord, e.id, CASE -- what its tool may not be given any more is left for the next claim
                   WHEN e.id = ANY (v_probes) THEN e.outcome
                   WHEN e.outcome = 'claimed' AND (v_allowed ->> e.tool_name)::integer
                        < count(*) FILTER (WHERE e.outcome = 'claimed') OVER (PARTITION BY e.tool_name ORDER BY e.ord)
                       THEN 'not_ready' ELSE e.outcome END AS outcome
      FROM (SELECT i.ord, i.id, o.tool_name, CASE
                   WHEN o.operation_id IS NULL THEN 'missing'
                   WHEN o.status IN ('succeeded', 'failed_final', 'cancelled') THEN 'terminal'
                   WHEN o.status = 'dispatching' OR (p_which = 'again' AND o.query_until > t) THEN 'busy'
                   WHEN p_operation_ids IS NOT NULL AND NOT coalesce(i.id = ANY (v_locked), false) THEN 'busy'
                   WHEN o.approval <> 'approved' THEN 'not_ready'
                   WHEN o.priority IS NULL THEN 'not_ready' -- its handler is paused, or it waits for its key
                   -- Queued before its tool required approval or had a budget, and its run is locked elsewhere.
                   WHEN o.approval IS NULL AND o.attempts = o.attempts_not_sent
                        AND EXISTS (SELECT FROM @schema@.approval_rules a WHERE a.tool_name = o.tool_name
                                      AND (a.required OR NOT @schema@.is_charged(o.operation_id, o.external_key))
                                    OFFSET 0) THEN 'not_ready'
                   WHEN (o.lane <> '' OR o.refused_by IS NOT NULL
                         OR o.tool_name = ANY ((SELECT c.routed_tools FROM @schema@.control c)::text[]))
                        AND NOT @schema@.takes_lane(@schema@.with_refusals(o.lane, o.refused_by),
                                (SELECT @schema@.build_views(p_owner, 'tool', @schema@.claim_tools(NULL, v_locked)))
                                    -> o.tool_name) THEN 'not_ready'
                   WHEN p_which = 'new' THEN CASE
                       WHEN r.status NOT IN ('pending', 'running') AND NOT o.detached
                           THEN 'terminal'
                       WHEN p_tools IS NOT NULL AND o.tool_name <> ALL (p_tools) THEN 'not_ready'
                       WHEN o.status = 'unknown' AND o.attempts > o.attempts_not_sent THEN 'not_ready'
                       WHEN o.status = 'unknown' AND coalesce(o.not_before > t, true) THEN 'not_ready'
                       WHEN o.after_operation IS NOT NULL
                            AND coalesce(p.status, '') NOT IN ('succeeded', 'failed_final', 'cancelled') THEN 'not_ready'
                       WHEN r.tenant_id = ANY ((SELECT @schema@.paused_tenants())::text[]) THEN 'not_ready'
                       -- At a limited tool, a hint must not take another tenant's turn.
                       WHEN p_operation_ids IS NOT NULL AND o.status = 'prepared' AND v_allowed ? o.tool_name
                            AND cardinality(@schema@.calling_tenants(o.tool_name, o.lane, o.priority, NULL, 2)) > 1
                           THEN 'not_ready'
                       -- A hint must not take the slot that a higher priority is waiting for.
                       WHEN p_operation_ids IS NOT NULL AND o.status = 'prepared' AND EXISTS (
                            SELECT FROM @schema@.tool_operations h
                             WHERE h.status = 'prepared' AND h.tool_name = o.tool_name AND h.lane = o.lane
                               AND h.priority > o.priority AND h.after_operation IS NULL) THEN 'not_ready'
                       ELSE 'claimed' END
                   WHEN o.status = 'prepared' OR o.attempts = o.attempts_not_sent THEN 'not_ready'
                   WHEN NOT @schema@.may_repeat_key(o, v_until) THEN 'not_allowed'
                   WHEN p_tools IS NOT NULL AND o.tool_name <> ALL (p_tools) THEN 'not_ready'
                   WHEN coalesce(o.not_before > t, true) THEN 'not_ready'
                   WHEN @schema@.has_query(o.capability, o.declaration) AND o.queried_attempt <> o.attempts THEN 'not_ready'
                   ELSE 'claimed' END AS outcome
              FROM unnest(coalesce(p_operation_ids, v_locked)) WITH ORDINALITY i (id, ord)
              LEFT JOIN @schema@.tool_operations o ON o.operation_id = ANY (ARRAY[i.id])
              LEFT JOIN @schema@.agent_runs r ON r.run_id = ANY (ARRAY[o.run_id])
              LEFT JOIN @schema@.tool_operations p ON p.operation_id = ANY (ARRAY[o.after_operation])) e) d
     WHERE p_operation_ids IS NOT NULL OR d.outcome = 'claimed';

    v_found := cardinality(v_free);
    IF v_found > 1 THEN
        v_free := @schema@.fitting_requests(v_free);
    END IF;
    IF v_allowed <> '{}' AND p_operation_ids IS NOT NULL THEN
        v_free := @schema@.admit_keyed_calls(v_free, t);
    END IF;
    IF p_careful THEN
        v_free := ARRAY(SELECT x.id -- there are more than may be taken: of each tool its share
                          FROM (SELECT i.id, i.ord, row_number() OVER (PARTITION BY o.tool_name ORDER BY i.ord) AS rank
                                  FROM unnest(v_free) WITH ORDINALITY i (id, ord)
                                  JOIN @schema@.tool_operations o ON o.operation_id = i.id) x
                         ORDER BY x.rank, x.ord);
        v_free := @schema@.possible(format('SELECT @schema@.claim_take(%L, %L, $1, %L, %L)', p_owner, p_token, t, v_until), v_free,
                                     CASE WHEN p_operation_ids IS NULL THEN p_limit END);
    END IF;
    IF p_careful OR v_allowed <> '{}' OR cardinality(v_free) < v_found THEN
        v_outcomes := ARRAY(SELECT CASE WHEN i.outcome = 'claimed' AND i.id <> ALL (v_free) THEN 'not_ready' ELSE i.outcome END
                              FROM unnest(v_ids, v_outcomes) WITH ORDINALITY i (id, outcome, ord) ORDER BY i.ord);
        v_free := nullif(v_free, '{}');
    END IF;
    PERFORM @schema@.claim_take(p_owner, p_token, v_free, t, v_until);
    IF v_probes <> '{}' THEN
        PERFORM @schema@.start_probes(v_probes);
    END IF;
    PERFORM @schema@.tool_spend(v_free, v_allowed, t);
    RETURN QUERY SELECT * FROM @schema@.claim_answer(v_ids, v_outcomes, t);
END
$$;
