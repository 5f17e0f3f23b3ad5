-- Lists runs in ascending order. Internal, for admin_runs.

-- oldest_candidates: as run_candidates(), but after a position and oldest first. p_ids, unless NULL, has all matches.
CREATE OR REPLACE FUNCTION @schema@.oldest_candidates(p_query jsonb, p_ids uuid[], p_at timestamptz, p_id uuid,
    p_limit integer) RETURNS TABLE (at timestamptz, run_id uuid)
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    v_status  text := p_query ->> 'status';
    v_from    timestamptz := greatest(p_at, (p_query ->> 'since')::timestamptz);
    v_until   timestamptz := coalesce(p_query ->> 'until', 'infinity');
    v_ended   timestamptz := (p_query ->> 'ended_since')::timestamptz;
    v_indexed timestamptz := coalesce((SELECT h.labels_from FROM @schema@.history_marks h), '-infinity');
BEGIN
    IF p_ids IS NOT NULL THEN
        RETURN QUERY
        SELECT x.created_at, x.run_id FROM unnest(p_ids) u (id),
               LATERAL (SELECT r.created_at, r.run_id FROM @schema@.agent_runs r WHERE r.run_id = u.id OFFSET 0) x
         WHERE (x.created_at, x.run_id) > (p_at, p_id) ORDER BY 1, 2 LIMIT p_limit;
    ELSIF v_status IN ('failed', 'cancelled') OR v_ended IS NOT NULL THEN
        RETURN QUERY
        SELECT e.at, e.run_id FROM unnest('{succeeded,failed,cancelled}'::text[]) k (kind),
               LATERAL (SELECT h.at, h.run_id FROM @schema@.run_events h
                         WHERE h.kind = k.kind AND h.kind IN ('succeeded', 'failed', 'cancelled')
                           AND h.at >= greatest(v_from, v_ended) AND (h.at > p_at OR h.run_id > p_id)
                         ORDER BY 1, 2 LIMIT p_limit) e
         WHERE k.kind = coalesce(v_status, k.kind)
        UNION ALL -- a run that succeeds within short_run() may have no row in run_events
        (SELECT r.created_at, r.run_id FROM @schema@.agent_runs r
          WHERE coalesce(v_status, 'succeeded') = 'succeeded' AND r.succeeded_at >= v_ended
            AND r.created_at >= greatest(v_from, v_ended - @schema@.short_run())
            AND (r.created_at > p_at OR r.run_id > p_id)
          ORDER BY 1, 2 LIMIT p_limit)
        ORDER BY 1, 2 LIMIT p_limit;
    ELSIF p_query -> 'label' -> 0 IS NOT NULL THEN
        RETURN QUERY
        (SELECT r.created_at, r.run_id FROM @schema@.agent_runs r -- from before the index of labels existed
          WHERE r.created_at BETWEEN v_from AND v_until AND r.created_at < v_indexed
            AND (r.created_at > p_at OR r.run_id > p_id)
          ORDER BY 1, 2 LIMIT p_limit)
        UNION ALL
        (SELECT l.created_at, l.run_id FROM @schema@.run_labels l
          WHERE l.label = left(p_query -> 'label' ->> 0, 600)
            AND l.created_at BETWEEN greatest(v_from, v_indexed) AND v_until
            AND (l.created_at > p_at OR l.run_id > p_id)
          ORDER BY 1, 2 LIMIT p_limit)
        ORDER BY 1, 2 LIMIT p_limit;
    ELSE
        RETURN QUERY
        SELECT r.created_at, r.run_id FROM @schema@.agent_runs r
         WHERE r.created_at BETWEEN v_from AND v_until AND (r.created_at > p_at OR r.run_id > p_id)
         ORDER BY 1, 2 LIMIT p_limit;
    END IF;
END $$;

-- oldest_parked: the next p_limit parked runs that have waited before, and as many that have not.
CREATE OR REPLACE FUNCTION @schema@.oldest_parked(p_at timestamptz, p_id uuid, p_limit integer) RETURNS SETOF uuid
LANGUAGE plpgsql VOLATILE AS $$
BEGIN
    RETURN QUERY
    SELECT w.run_id FROM unnest('{f,t}'::boolean[]) k (waited),
           LATERAL (SELECT r.run_id FROM @schema@.agent_runs r
                     WHERE num_nulls(r.wait_mode) = 0 AND r.has_waited = k.waited
                       AND r.created_at >= p_at AND (r.created_at > p_at OR r.run_id > p_id)
                     ORDER BY r.created_at, r.run_id LIMIT p_limit) w;
END $$;
