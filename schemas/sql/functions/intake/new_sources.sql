-- declare_sources(p_query) → document                                                                interface; worker
--
-- A starting pod names the {topics} of its sources. Returns {unread}, which maps those that this database has never
-- read to the Unix time in milliseconds when they were first declared. Earlier events may have been handled elsewhere.
-- Errors: 22023, 25001, 55P03. Locks: source_topics (new rows).
CREATE OR REPLACE FUNCTION @iface@.declare_sources(p_query jsonb)
RETURNS TABLE (document jsonb)
LANGUAGE plpgsql VOLATILE SECURITY DEFINER
SET search_path = pg_catalog, @schema@, pg_temp
SET lock_timeout = '2s'
AS $$
DECLARE
    v_topics text[] := ARRAY(SELECT DISTINCT jsonb_array_elements_text(p_query -> 'topics') ORDER BY 1);
BEGIN
    PERFORM @schema@.read_committed('declare_sources');
    IF cardinality(v_topics) > 1000 OR EXISTS (SELECT FROM unnest(v_topics) topic WHERE length(topic) > 249) THEN
        RAISE EXCEPTION 'declare_sources: at most 1000 topics of 249 characters are allowed' USING ERRCODE = '22023';
    END IF;
    INSERT INTO @schema@.source_topics (topic) SELECT unnest(v_topics) ON CONFLICT DO NOTHING;
    RETURN QUERY
    SELECT jsonb_build_object('unread', coalesce(jsonb_object_agg(s.topic, @schema@.unix_ms(s.declared_at)), '{}'))
    FROM @schema@.source_topics s
    WHERE s.topic = ANY (v_topics) AND NOT s.was_read
      AND NOT EXISTS (SELECT FROM @schema@.intake_positions p WHERE p.topic = s.topic);
END $$;
