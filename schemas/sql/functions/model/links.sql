-- Navigation among the runs that continue_as_new joins. Internal.
-- A link is a retry chain, and is named by its first run. Only the last link of a submission can be active or retried.

CREATE OR REPLACE FUNCTION @schema@.origin_of(p_link uuid) RETURNS uuid
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN coalesce((SELECT k.origin_run_id FROM @schema@.run_links k WHERE k.run_id = p_link), p_link);
END $$;

-- is_later_link: whether continue_as_new started this retry chain.
CREATE OR REPLACE FUNCTION @schema@.is_later_link(p_link uuid) RETURNS boolean
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN EXISTS (SELECT FROM @schema@.run_links k WHERE k.run_id = p_link);
END $$;

-- last_link: the last link of the same submission; p_link itself if it has not continued.
CREATE OR REPLACE FUNCTION @schema@.last_link(p_link uuid) RETURNS uuid
LANGUAGE plpgsql STABLE AS $$
DECLARE
    v_origin uuid := @schema@.origin_of(p_link);
BEGIN
    RETURN coalesce((SELECT k.run_id FROM @schema@.run_links k WHERE k.origin_run_id = v_origin ORDER BY k.link DESC LIMIT 1), p_link);
END $$;

-- current_run: the run that this ID stands for. That is the run itself, unless it has continued.
-- The ID that a submission returned keeps working after its run is purged.
CREATE OR REPLACE FUNCTION @schema@.current_run(p_run_id uuid) RETURNS uuid
LANGUAGE plpgsql STABLE STRICT AS $$
DECLARE
    r record;
BEGIN
    SELECT x.first_run_id, x.continued_as INTO r FROM @schema@.agent_runs x WHERE x.run_id = p_run_id;
    IF FOUND AND r.continued_as IS NULL THEN
        RETURN p_run_id;
    END IF;
    RETURN @schema@.last_of_chain(@schema@.last_link(coalesce(r.first_run_id, p_run_id)));
END $$;

-- link_facts: a run's place among the links, for operators and stream readers.
CREATE OR REPLACE FUNCTION @schema@.link_facts(r @schema@.agent_runs) RETURNS jsonb
LANGUAGE plpgsql STABLE AS $$
DECLARE
    k @schema@.run_links;
BEGIN
    SELECT * INTO k FROM @schema@.run_links x WHERE x.run_id = r.first_run_id;
    RETURN jsonb_build_object('link', coalesce(k.link, 1), 'origin_run_id', coalesce(k.origin_run_id, r.first_run_id),
                              'continued_from', k.continued_from, 'continued_as', r.continued_as);
END $$;
