-- Recognizes a tool that a deploy has renamed or replaced, so that a retry does not repeat its effects. Internal.

-- keep_tool_set: records that one pod declares all these tools, which are sorted. The caller holds their rows of registry.
CREATE OR REPLACE FUNCTION @schema@.keep_tool_set(p_tools text[]) RETURNS void
LANGUAGE plpgsql VOLATILE AS $$
BEGIN
    INSERT INTO @schema@.tool_sets (digest, tools) VALUES (sha256(textsend(p_tools::text)), p_tools) ON CONFLICT DO NOTHING;
END $$;

-- replaced_tools: the tools whose calls p_tool may have taken over: those that no pod has declared beside it. For a call with the same
-- request, also all older tools, because a build can keep the old name for its open runs.
CREATE OR REPLACE FUNCTION @schema@.replaced_tools(p_tool text, p_same_request boolean) RETURNS text[]
LANGUAGE plpgsql STABLE AS $$
DECLARE
    v_since  timestamptz := (SELECT g.first_at FROM @schema@.registry g WHERE g.kind = 'tool' AND g.name = p_tool);
    v_beside text[] := ARRAY(SELECT DISTINCT unnest(s.tools) FROM @schema@.tool_sets s WHERE p_tool = ANY (s.tools));
BEGIN
    RETURN ARRAY(SELECT g.name FROM @schema@.registry g
                 WHERE g.kind = 'tool' AND ((v_beside <> '{}' AND g.name <> ALL (v_beside)) OR (p_same_request AND g.first_at < v_since)));
END $$;
