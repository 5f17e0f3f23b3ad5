-- How a run enters the queue of its key. It is created parked, because only a pod can read the key from an encrypted input. Internal.

-- hold_for_flow: registers parked runs that this transaction has just created, in array order. A retry keeps the position of its
-- submission. Unless it is fresh or has another input, it also remembers the run that it was merged into, but not a batch
-- from which it got a result of its own. The retry of a run from before flow control precedes every queued submission.
CREATE OR REPLACE FUNCTION @schema@.hold_for_flow(t timestamptz, p_runs @schema@.new_run[]) RETURNS void
LANGUAGE plpgsql VOLATILE AS $$
BEGIN
    INSERT INTO @schema@.flow_runs (run_id, position, at, key, merged_into, item, batch_size, inherited, retry, state,
                                    tenant_id, handler, row_key, adopted)
    SELECT n.run_id,
           coalesce(e.position, nextval('@schema@.flow_position_seq')
                                - CASE WHEN n.prev_run_id IS NULL THEN 0 ELSE 1::bigint << 52 END),
           greatest(t, n.not_before),
           CASE WHEN e.batch_size IS NOT NULL THEN e.key END, CASE WHEN e.rejoins THEN e.merged_into END, CASE WHEN e.rejoins THEN e.item END,
           e.batch_size, (e.rejoins AND e.inherited) IS TRUE, n.prev_run_id IS NOT NULL,
           CASE WHEN n.not_before > t THEN 'delayed' WHEN e.rejoins THEN 'rejoining'
                WHEN (SELECT r.after_undos_of IS NULL FROM @schema@.agent_runs r WHERE r.run_id = n.run_id) THEN 'new'
                WHEN @schema@.awaited_run(n.run_id) IS NULL OR @schema@.is_ordered(n.handler) THEN 'new'
                ELSE 'delayed' END, -- in the queue, it would reserve a token that other runs can use
           n.tenant_id, n.handler, e.row_key, e.adopted
    FROM unnest(p_runs) WITH ORDINALITY n
    LEFT JOIN LATERAL (SELECT x.*, x.merged_into IS NOT NULL AND (x.item IS NOT NULL OR NOT @schema@.is_batch(x.merged_into))
                              AND n.fresh IS NOT TRUE AND @schema@.same_value(n.input,
                                  (SELECT @schema@.whole_input(d.input, d.input_parts) FROM @schema@.run_data d WHERE d.run_id = x.run_id)) AS rejoins
                       FROM @schema@.flow_runs x WHERE x.run_id = n.prev_run_id OFFSET 0) e ON true
    ORDER BY n.ordinality;
    PERFORM @schema@.move_stops(array_agg(n.run_id), array_agg(n.prev_run_id)) FROM unnest(p_runs) n
    HAVING count(n.prev_run_id) > 0;
    INSERT INTO @schema@.timers (run_id, at)
    SELECT n.run_id, n.deadline FROM unnest(p_runs) n WHERE n.deadline IS NOT NULL;
END $$;

-- rejoin_debounced: the retry f of a replaced run must not execute its older input after the newer one. It does so only if the
-- newer one has not succeeded and is not being retried. Always true.
CREATE OR REPLACE FUNCTION @schema@.rejoin_debounced(f @schema@.flow_runs) RETURNS boolean
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    v_task  text := (SELECT r.task_id FROM @schema@.agent_runs r WHERE r.run_id = f.merged_into);
    v_newer uuid := (SELECT k.active_run_id FROM @schema@.agent_tasks k WHERE k.tenant_id = f.tenant_id AND k.task_id = v_task);
BEGIN
    IF (SELECT r.status NOT IN ('failed', 'cancelled') FROM @schema@.agent_runs r WHERE r.run_id = v_newer)
       AND (SELECT x.position FROM @schema@.flow_runs x WHERE x.run_id = v_newer)
           = (SELECT x.position FROM @schema@.flow_runs x WHERE x.run_id = f.merged_into) THEN
        UPDATE @schema@.flow_runs m SET state = 'merged', merged_into = v_newer WHERE m.run_id = f.run_id;
        UPDATE @schema@.flow_runs x SET state = 'sharing' WHERE x.run_id = v_newer AND x.state = 'ended';
    ELSE
        UPDATE @schema@.flow_runs m SET state = 'new', merged_into = NULL WHERE m.run_id = f.run_id;
    END IF;
    RETURN true;
END $$;

-- release_delayed: runs whose not_before has come arrive now, unless they wait for an earlier run. Returns how many it examined.
CREATE OR REPLACE FUNCTION @schema@.release_delayed(t timestamptz, p_limit integer) RETURNS integer
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    v_ids uuid[] := ARRAY(SELECT f.run_id FROM @schema@.flow_runs f WHERE f.state = 'delayed' AND f.at <= t
                          ORDER BY f.at, f.position LIMIT p_limit);
    v_id  uuid;
    v_at  timestamptz;
BEGIN
    FOREACH v_id IN ARRAY v_ids LOOP
        v_at := @schema@.next_undo_check(@schema@.awaited_run(v_id));
        IF v_at IS NULL THEN
            UPDATE @schema@.flow_runs f SET state = 'new', position = nextval('@schema@.flow_position_seq') WHERE f.run_id = v_id;
        ELSE
            UPDATE @schema@.flow_runs f SET at = v_at WHERE f.run_id = v_id;
        END IF;
    END LOOP;
    RETURN cardinality(v_ids);
END $$;

-- flow_key: the key for a selector, given the digest that each selector has found; NULL if this one found none.
CREATE OR REPLACE FUNCTION @schema@.flow_key(p_tenant text, p_handler text, p_key_by text, p_digests jsonb) RETURNS uuid
LANGUAGE sql STABLE
RETURN encode(substr(sha256(convert_to(p_tenant || '/' || p_handler || '/' || p_key_by || '/'
                                       || CASE p_key_by WHEN '' THEN '' ELSE p_digests ->> p_key_by END, 'UTF8')), 1, 16), 'hex')::uuid;

-- policy_key: as flow_key(), except that the keys of an entity depend only on the selected value.
CREATE OR REPLACE FUNCTION @schema@.policy_key(p @schema@.flow_policies, p_tenant text, p_key_by text, p_digests jsonb) RETURNS uuid
LANGUAGE plpgsql STABLE AS $$
BEGIN
    IF p.entity THEN
        RETURN @schema@.flow_key(p_tenant, p.handler, p.entity_key_by, jsonb_build_object(p.entity_key_by, p_digests -> nullif(p_key_by, '')));
    END IF;
    RETURN @schema@.flow_key(p_tenant, p.handler, p_key_by, p_digests);
END $$;

-- arrival_failure: why a retry, or a run without a key, cannot be queued; or NULL. p_former: only an earlier key_by found a key.
CREATE OR REPLACE FUNCTION @schema@.arrival_failure(p_run_id uuid, p_key uuid, p_other_keys jsonb, p_former boolean) RETURNS jsonb
LANGUAGE plpgsql STABLE AS $$
DECLARE
    v_why jsonb;
BEGIN
    IF p_key IS NULL THEN
        RETURN jsonb_build_object('reason', 'invalid_key', 'detail', 'key_by finds no string, number or boolean');
    ELSIF NOT @schema@.allows_superseded(p_run_id) THEN
        v_why := coalesce(@schema@.why_superseded(p_run_id, (SELECT r.fresh FROM @schema@.agent_runs r WHERE r.run_id = p_run_id),
                                                  @schema@.followed_by(p_run_id), p_key || ARRAY(SELECT o.value::uuid FROM jsonb_each_text(p_other_keys) o)),
                          CASE WHEN p_former AND NOT @schema@.stops_key(p_run_id)
                               THEN @schema@.reason('run_rekeyed') END);
    END IF;
    v_why := coalesce((SELECT @schema@.event_refusal(p_run_id, false) FROM @schema@.agent_runs r WHERE r.run_id = p_run_id AND NOT r.fresh), v_why);
    RETURN CASE WHEN v_why IS NOT NULL
                THEN jsonb_build_object('reason', 'superseded', 'detail', @schema@.explain_reason(v_why)) END;
END $$;

-- assign_keys: queues new runs under the keys that a pod has selected, or fails them. Returns how many it handled.
-- p_selected: {digests, label, bytes, record_key}, or {failure}. A run stays new if key_by has changed since the pod read it.
CREATE OR REPLACE FUNCTION @schema@.assign_keys(t timestamptz, p_run_ids uuid[], p_selected jsonb[]) RETURNS integer
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    a record;
BEGIN
    WITH arrived AS MATERIALIZED (
        SELECT u.run_id, f.tenant_id, f.handler, k.key, u.selected ->> 'label' AS label, (u.selected ->> 'bytes')::integer AS bytes,
               CASE WHEN s.serial THEN hashtextextended(u.selected ->> 'record_key', 0) END AS row_key,
               CASE WHEN p.key_concurrency IS NOT NULL
                    THEN @schema@.limit_key(f.tenant_id, f.handler, u.selected -> 'digests' ->> s.key_by)
               END AS limit_key,
               s.key_by, k.others, CASE WHEN (s.serial OR p.key_concurrency IS NOT NULL)
                                         AND (f.retry OR (SELECT true FROM @schema@.child_runs c
                                                          WHERE c.run_id = u.run_id LIMIT 1))
                                        THEN t + interval '1 second' END AS check_at, CASE
                   WHEN u.selected ? 'failure' THEN u.selected -> 'failure'
                   WHEN p.batch_size IS NOT NULL AND (SELECT true FROM @schema@.keyed_runs c WHERE c.run_id = u.run_id)
                       THEN jsonb_build_object('reason', 'invalid_key', 'detail',
                           'a handler with batch_size takes no concurrency_key; declare key_by and ordered on the handler')
                   WHEN k.key IS NULL OR (s.serial AND f.retry)
                       THEN @schema@.arrival_failure(u.run_id, k.key, k.others, NOT p.entity AND s.key_by <> coalesce(p.key_by, ''))
               END AS failure
        FROM unnest(p_run_ids, p_selected) AS u(run_id, selected)
        CROSS JOIN LATERAL (SELECT * FROM @schema@.flow_runs x WHERE x.run_id = u.run_id OFFSET 0) f
        LEFT JOIN @schema@.flow_policies p ON p.handler = f.handler
        CROSS JOIN LATERAL (
            SELECT p.ordered OR p.debounce IS NOT NULL,
                   CASE WHEN p.key_by IS NULL OR f.key IS NOT NULL OR u.selected -> 'digests' ->> p.key_by IS NOT NULL THEN coalesce(p.key_by, '')
                        ELSE (SELECT o FROM unnest(p.former_key_by) o WHERE o = '' OR u.selected -> 'digests' ->> o IS NOT NULL LIMIT 1) END
            OFFSET 0) AS s(serial, key_by)
        CROSS JOIN LATERAL (
            SELECT coalesce(f.key, @schema@.policy_key(p, f.tenant_id, s.key_by, u.selected -> 'digests')),
                   CASE WHEN s.serial AND NOT p.entity AND p.former_key_by <> '{}' THEN
                       (SELECT jsonb_object_agg(o, @schema@.flow_key(f.tenant_id, f.handler, o, u.selected -> 'digests'))
                        FROM unnest(coalesce(p.key_by, '') || p.former_key_by) o WHERE o <> s.key_by) END OFFSET 0) AS k(key, others)
        WHERE f.state = 'new' AND (f.key IS NOT NULL OR NOT u.selected ? 'digests'
                                   OR u.selected -> 'digests' ?& (coalesce(p.key_by, '') || p.former_key_by))
    ), announced AS (
        INSERT INTO @schema@.flow_keys AS k (key, due_at, tenant_id, handler, label, key_by, check_at, limit_key)
        SELECT DISTINCT ON (x.key) x.key, t, x.tenant_id, x.handler, x.label, x.key_by, x.check_at, x.limit_key
        FROM arrived x
        WHERE x.failure IS NULL ORDER BY x.key, x.check_at
        ON CONFLICT (key) DO UPDATE SET due_at = least(k.due_at, t), check_at = least(k.check_at, excluded.check_at)
        WHERE (k.due_at <= t) IS NOT TRUE OR excluded.check_at IS NOT NULL
    ), queued AS (
        UPDATE @schema@.flow_runs f
        SET state = 'waiting', key = x.key, other_keys = x.others, bytes = x.bytes, row_key = x.row_key, at = t, unreadable_at = NULL
        FROM arrived x WHERE f.run_id = x.run_id AND x.failure IS NULL)
    SELECT count(*) FILTER (WHERE x.failure IS NULL) AS queued, array_agg(x.run_id) FILTER (WHERE x.fails) AS failed,
           array_agg(x.failure) FILTER (WHERE x.fails) AS failures,
           array_agg(x.run_id) FILTER (WHERE x.failure IS NOT NULL AND NOT x.fails) AS keyless
    INTO a FROM (SELECT y.*, CASE WHEN y.failure IS NULL THEN false
                                  ELSE y.key IS NOT NULL OR NOT @schema@.may_lack_key(y.run_id) END AS fails
                 FROM arrived y) x;
    IF a.keyless IS NOT NULL THEN
        a.queued := a.queued + @schema@.admit_keyless(t, a.keyless);
    END IF;
    IF a.failed IS NULL THEN
        RETURN a.queued;
    END IF;
    RETURN a.queued + @schema@.finish_unexecuted(a.failed, array_fill('failed'::text, ARRAY[cardinality(a.failed)]), a.failures, 'new');
END $$;
