-- The index of labels. Internal.

CREATE OR REPLACE FUNCTION @schema@.index_labels(p_t timestamptz, p_run_ids uuid[], p_labels jsonb[]) RETURNS void
LANGUAGE plpgsql VOLATILE AS $$
BEGIN
    -- A direct caller of submit() can pass any JSON, and texts that are too long for an index.
    INSERT INTO @schema@.run_labels (run_id, created_at, label)
    SELECT DISTINCT n.run_id, p_t, left(x.label, 600)
    FROM unnest(p_run_ids, p_labels) AS n(run_id, labels),
         jsonb_each_text(CASE WHEN jsonb_typeof(n.labels) = 'object' THEN n.labels END) l,
         unnest(ARRAY[l.key, l.key || '=' || l.value]) AS x(label)
    WHERE x.label IS NOT NULL;
END $$;

-- labelled_runs: as run_candidates(), for the filter "label". A match has every label, so the page of any one label will do,
-- and the one that reaches back furthest is taken. Runs from before the index existed are all candidates.
CREATE OR REPLACE FUNCTION @schema@.labelled_runs(p_labels jsonb, p_since timestamptz, p_until timestamptz, p_at timestamptz, p_id uuid,
    p_limit integer) RETURNS TABLE (at timestamptz, run_id uuid)
LANGUAGE plpgsql STABLE AS $$
DECLARE
    v_from timestamptz := coalesce((SELECT h.labels_from FROM @schema@.history_marks h), '-infinity');
    v_page record;
BEGIN
    SELECT p.* INTO v_page FROM jsonb_array_elements_text(p_labels) AS w(label), LATERAL (
        SELECT array_agg(x.created_at) AS times, array_agg(x.run_id) AS ids, count(*) AS n, min(x.created_at) AS oldest
        FROM (SELECT l.created_at, l.run_id FROM @schema@.run_labels l
              WHERE l.label = left(w.label, 600) AND l.created_at BETWEEN greatest(p_since, v_from) AND least(p_at, p_until)
                AND (l.created_at < p_at OR l.run_id < p_id)
              ORDER BY 1 DESC, 2 DESC LIMIT p_limit) x) p
    ORDER BY p.n, p.oldest LIMIT 1;
    RETURN QUERY SELECT * FROM unnest(v_page.times, v_page.ids) ORDER BY 1 DESC, 2 DESC;
    RETURN QUERY SELECT r.created_at, r.run_id FROM @schema@.agent_runs r
                 WHERE r.created_at BETWEEN p_since AND least(p_at, p_until) AND r.created_at < v_from AND (r.created_at < p_at OR r.run_id < p_id)
                 ORDER BY 1 DESC, 2 DESC LIMIT p_limit - v_page.n;
END $$;
