-- Which runs a bulk action takes, and in what order. Internal, for admin_runs.

-- key_position: the place of a run in the queue of its key or concurrency key; 0 without a key.
CREATE OR REPLACE FUNCTION @schema@.key_position(p_run_id uuid) RETURNS bigint
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN coalesce((SELECT k.position FROM @schema@.flow_runs k
                     WHERE k.run_id = (SELECT r.first_run_id FROM @schema@.agent_runs r WHERE r.run_id = p_run_id)),
                    (SELECT k.position FROM @schema@.keyed_runs k
                     WHERE k.run_id = (SELECT r.first_run_id FROM @schema@.agent_runs r WHERE r.run_id = p_run_id)), 0);
END $$;

-- listed_runs: the IDs of the filter "run".
CREATE OR REPLACE FUNCTION @schema@.listed_runs(p_query jsonb) RETURNS uuid[]
LANGUAGE plpgsql IMMUTABLE AS $$
BEGIN
    RETURN ARRAY(SELECT DISTINCT jsonb_array_elements_text(p_query -> 'run')::uuid);
END $$;

-- labelled_candidates: the runs that have the labels of a bulk action, or NULL if fewer runs have its status. Both
-- indexes are read in growing slices, so the cost follows the smaller set.
CREATE OR REPLACE FUNCTION @schema@.labelled_candidates(p_query jsonb) RETURNS uuid[]
LANGUAGE plpgsql STABLE AS $$
DECLARE
    v_status text := p_query ->> 'status';
    v_since  timestamptz := coalesce(p_query ->> 'since', '-infinity');
    v_until  timestamptz := coalesce(p_query ->> 'until', 'infinity');
    v_ended  timestamptz := greatest(v_since, (p_query ->> 'ended_since')::timestamptz);
    v_open   boolean := v_status IN ('pending', 'running', 'unfinished');
    v_slice  integer := 250;
    v_ids    uuid[];
BEGIN
    LOOP
        v_ids := ARRAY(SELECT l.run_id
                         FROM @schema@.labelled_runs(p_query -> 'label', v_since, v_until, 'infinity', NULL,
                                                     v_slice) l);
        IF cardinality(v_ids) < v_slice THEN
            RETURN v_ids;
        END IF;
        EXIT WHEN NOT EXISTS (
            SELECT FROM (SELECT FROM @schema@.run_events e WHERE NOT v_open AND e.kind = v_status AND e.at >= v_ended
                         UNION ALL SELECT FROM @schema@.ready y WHERE v_open
                         UNION ALL SELECT FROM @schema@.agent_runs r WHERE v_open AND num_nulls(r.wait_mode) = 0) s
            OFFSET v_slice);
        v_slice := 4 * v_slice;
    END LOOP;
    RETURN NULL;
END $$;

-- retry_candidates: as run_candidates() for failed or cancelled runs, but in the order of their first submission.
-- No index has that order, so each call sorts all such runs; see bulk_candidates().
-- Those of other handlers and tenants are left out here, or
-- admin_runs would sort them again for each slice that it discards.
CREATE OR REPLACE FUNCTION @schema@.retry_candidates(p_query jsonb, p_at timestamptz, p_id uuid, p_limit integer)
RETURNS TABLE (at timestamptz, run_id uuid)
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    v_status   text := p_query ->> 'status';
    v_at       timestamptz := CASE WHEN p_at = 'infinity' THEN '-infinity' ELSE p_at END;
    v_since    timestamptz := greatest((p_query ->> 'since')::timestamptz, (p_query ->> 'ended_since')::timestamptz, v_at);
    v_listed   boolean := p_query ? 'run';
    v_handler  text := p_query ->> 'handler';
    v_tenant   text := p_query ->> 'tenant';
    v_position bigint := @schema@.key_position(p_id);
BEGIN
    RETURN QUERY
    SELECT f.created_at, h.run_id
      FROM (SELECT e.run_id FROM @schema@.run_events e WHERE NOT v_listed AND e.kind = v_status AND e.at >= v_since
            UNION ALL SELECT unnest(@schema@.listed_runs(p_query))) h
     CROSS JOIN LATERAL (SELECT x.first_run_id FROM @schema@.agent_runs x
                          WHERE x.run_id = h.run_id AND x.handler = coalesce(v_handler, x.handler)
                            AND x.tenant_id = coalesce(v_tenant, x.tenant_id) OFFSET 0) r
     CROSS JOIN LATERAL (SELECT x.run_id, x.created_at FROM @schema@.agent_runs x
                          WHERE x.run_id = r.first_run_id OFFSET 0) f
     CROSS JOIN LATERAL (SELECT coalesce((SELECT k.position FROM @schema@.flow_runs k WHERE k.run_id = f.run_id),
                                         (SELECT k.position FROM @schema@.keyed_runs k WHERE k.run_id = f.run_id), 0) OFFSET 0) q(n)
     WHERE (f.created_at, q.n, h.run_id) > (v_at, v_position, p_id)
     ORDER BY f.created_at, q.n, h.run_id LIMIT p_limit;
END $$;

-- cancel_candidates: as run_candidates() for the open runs p_ids. Cancelling the holder of a concurrency key admits the next
-- run, so runs that wait for a key, and their parents, come first: their cursor time is 200 years later.
-- A parent that starts to qualify behind the request's cursor keeps its ordinary place, or it would be missed. A dry run cancels
-- nothing, so it cannot tell those from the runs that it has listed.
CREATE OR REPLACE FUNCTION @schema@.cancel_candidates(p_query jsonb, p_ids uuid[], p_at timestamptz, p_id uuid, p_limit integer)
RETURNS TABLE (at timestamptz, run_id uuid)
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    v_early    constant interval := '200 years';
    v_position bigint := @schema@.key_position(p_id);
    v_from     record := @schema@.page_request(CASE WHEN p_query ? 'dry_run' THEN p_query - 'cursor' ELSE p_query END, 'infinity');
    v_from_n   bigint := @schema@.key_position(v_from.uuid);
    v_queued   jsonb; -- its keys are the runs that wait for a key, or have a descendant that does
BEGIN
    WITH RECURSIVE family(root, id) AS (
        SELECT u.id, u.id FROM unnest(p_ids) AS u(id)
        UNION
        SELECT m.root, c.run_id FROM family m,
               LATERAL (SELECT x.run_id FROM @schema@.child_runs x WHERE x.parent_run_id = m.id OFFSET 0) c)
    SELECT jsonb_object_agg(m.root, true) INTO v_queued FROM family m
     WHERE (SELECT k.state = 'waiting' FROM @schema@.keyed_runs k WHERE k.run_id = m.id)
        OR (SELECT f.state = 'waiting' FROM @schema@.flow_runs f WHERE f.run_id = m.id);
    RETURN QUERY
    SELECT x.at, u.id FROM unnest(p_ids) AS u(id),
           LATERAL (SELECT a.created_at, coalesce((SELECT k.position FROM @schema@.flow_runs k WHERE k.run_id = a.first_run_id),
                                                  (SELECT k.position FROM @schema@.keyed_runs k WHERE k.run_id = a.first_run_id), 0)
                      FROM @schema@.agent_runs a WHERE a.run_id = u.id OFFSET 0) r(at, n),
           LATERAL (SELECT CASE WHEN v_queued ? u.id::text
                                     AND (r.at + v_early, r.n, u.id) < (v_from.at, v_from_n, v_from.uuid)
                                THEN r.at + v_early ELSE r.at END) x(at)
     WHERE (x.at, r.n, u.id) < (p_at, v_position, p_id) ORDER BY x.at DESC, r.n DESC, u.id DESC LIMIT p_limit;
END $$;

-- left_to_parent: whether the bulk action p_query.bulk leaves this child run to its parent. A retried parent retries its
-- children, and no parent receives the result of a child that is retried alone. A cancelled parent cancels its children, and
-- cancelling one of them first would wake it. The filters "stopped" and "failing" select children, because they cannot select their parents.
CREATE OR REPLACE FUNCTION @schema@.left_to_parent(p_run_id uuid, p_query jsonb) RETURNS boolean
LANGUAGE plpgsql STABLE @plan_once@ AS $$
DECLARE
    p @schema@.agent_runs;
BEGIN
    IF p_query ? 'task' OR p_query @> '{"stopped": true}' OR p_query @> '{"failing": true}'
       OR p_query ->> 'bulk' = 'rollback' OR @schema@.as_uuid(p_query ->> 'search') IS NOT NULL THEN
        RETURN false;
    ELSIF p_query ->> 'bulk' = 'retry' THEN
        RETURN @schema@.child_retry_warning(p_run_id) IS NOT NULL;
    END IF;
    LOOP
        SELECT r.* INTO p FROM @schema@.agent_runs r WHERE r.run_id = (
            SELECT c.parent_run_id FROM @schema@.child_runs c WHERE c.run_id = p_run_id
               AND (SELECT o.status = 'dispatching' AND NOT o.detached FROM @schema@.tool_operations o
                     WHERE o.operation_id = c.operation_id) LIMIT 1);
        IF NOT FOUND THEN
            RETURN false;
        END IF;
        -- A child has its parent's tenant and labels, so those filters match both.
        IF p.status NOT IN ('pending', 'running')
           OR (p_query ->> 'status' IN ('unfinished', p.status) AND p.handler = coalesce(p_query ->> 'handler', p.handler)
               AND p.created_at >= coalesce((p_query ->> 'since')::timestamptz, '-infinity')
               AND p.created_at < coalesce((p_query ->> 'until')::timestamptz, 'infinity')
               AND (NOT p_query ? 'run' OR p.run_id = ANY (@schema@.listed_runs(p_query)))
               AND (NOT p_query ? 'tool' OR @schema@.has_unsuccessful_call(p.run_id, p_query ->> 'tool'))
               AND (NOT p_query ? 'key' OR @schema@.has_key(p.run_id, p_query ->> 'key'))
               AND strpos(lower(p.task_id), lower(coalesce(p_query ->> 'search', ''))) > 0) THEN
            RETURN true;
        END IF;
        p_run_id := p.run_id;
    END LOOP;
END $$;

-- left_out_of_retry: a bulk retry never takes a skipped run. It takes a batch only by its ID, because the retries of its members
-- repeat the batch where that is needed.
CREATE OR REPLACE FUNCTION @schema@.left_out_of_retry(p_run_id uuid, p_query jsonb) RETURNS boolean
LANGUAGE plpgsql STABLE @plan_once@ AS $$
BEGIN
    RETURN @schema@.stop_state(p_run_id) IS NOT DISTINCT FROM 'skipped'
        OR (@schema@.is_batch(p_run_id)
            AND (p_query ?| '{task,run}' OR p_query ->> 'search' ^@ 'batch' OR @schema@.as_uuid(p_query ->> 'search') = p_run_id) IS NOT TRUE);
END $$;
