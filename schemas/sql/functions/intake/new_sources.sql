-- has_unnamed_sources: whether the topic had sources in an earlier release, which did not store their names. Internal.
CREATE OR REPLACE FUNCTION @schema@.has_unnamed_sources(s @schema@.source_topics) RETURNS boolean
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN s.sources IS NULL
           AND (s.was_read OR s.declared_at < (SELECT c.once_since FROM @schema@.control c)
                OR EXISTS (SELECT FROM @schema@.intake_positions p WHERE p.topic = s.topic)) IS TRUE;
END $$;

-- declare_sources(p_query) → document                                                                interface; worker
--
-- A starting pod names the {topics} of its sources. Returns {unread}, which maps those that this database has never
-- read to the Unix time in milliseconds when they were first declared. Earlier events may have been handled elsewhere.
-- {sources: [{topic, name}]} asks for {added}: the names that are new on a topic that already has sources, and
-- {earlier}: those that the topic had before the upgrade to 0.11.0.
-- {admitted}, of the same form, records sources. Errors: 22023, 25001, 55P03. Locks: source_topics.
CREATE OR REPLACE FUNCTION @iface@.declare_sources(p_query jsonb)
RETURNS TABLE (document jsonb)
LANGUAGE plpgsql VOLATILE SECURITY DEFINER
SET search_path = pg_catalog, @schema@, pg_temp
SET lock_timeout = '2s'
AS $$
DECLARE
    v_topics text[] := ARRAY(SELECT DISTINCT jsonb_array_elements_text(p_query -> 'topics') ORDER BY 1);
    v_topic  record;
BEGIN
    PERFORM @schema@.read_committed('declare_sources');
    IF cardinality(v_topics) > 1000 OR EXISTS (SELECT FROM unnest(v_topics) topic WHERE length(topic) > 249) THEN
        RAISE EXCEPTION 'declare_sources: at most 1000 topics of 249 characters are allowed' USING ERRCODE = '22023';
    END IF;
    INSERT INTO @schema@.source_topics (topic) SELECT unnest(v_topics) ON CONFLICT DO NOTHING;
    FOR v_topic IN SELECT item.topic, array_agg(item.name) AS names
                   FROM jsonb_to_recordset(p_query -> 'admitted') AS item(topic text, name text) GROUP BY 1 ORDER BY 1
    LOOP
        UPDATE @schema@.source_topics s
        SET sources = ARRAY(SELECT DISTINCT unnest(s.sources || v_topic.names)),
            earlier_sources = CASE WHEN @schema@.has_unnamed_sources(s) THEN v_topic.names ELSE s.earlier_sources END
        WHERE s.topic = v_topic.topic AND (s.sources @> v_topic.names) IS NOT TRUE;
    END LOOP;
    RETURN QUERY
    SELECT jsonb_build_object('unread', coalesce(jsonb_object_agg(s.topic, @schema@.unix_ms(s.declared_at)), '{}'),
               'added', (SELECT jsonb_object_agg(item.name, true)
                         FROM jsonb_to_recordset(p_query -> 'sources') AS item(topic text, name text)
                         JOIN @schema@.source_topics known ON known.topic = item.topic
                         WHERE item.name <> ALL (known.sources)),
               'earlier', (SELECT jsonb_object_agg(item.name, true)
                           FROM jsonb_to_recordset(p_query -> 'sources') AS item(topic text, name text)
                           JOIN @schema@.source_topics known ON known.topic = item.topic
                           WHERE item.name = ANY (known.earlier_sources) OR @schema@.has_unnamed_sources(known)))
    FROM @schema@.source_topics s
    WHERE s.topic = ANY (v_topics) AND NOT s.was_read
      AND NOT EXISTS (SELECT FROM @schema@.intake_positions p WHERE p.topic = s.topic);
END $$;
