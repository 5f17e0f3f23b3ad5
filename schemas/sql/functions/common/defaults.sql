-- Tests for a setting of config/defaults.tbl.h. p_versions is the setting's placeholder. Internal.

CREATE OR REPLACE FUNCTION @schema@.handler_has(p_handler text, p_versions text[]) RETURNS boolean
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN (SELECT g.declaration ->> 'defaults' = ANY (p_versions) FROM @schema@.registry g WHERE g.kind = 'handler' AND g.name = p_handler) IS TRUE;
END $$;

CREATE OR REPLACE FUNCTION @schema@.run_has(p_run_id uuid, p_versions text[]) RETURNS boolean
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN @schema@.handler_has((SELECT r.handler FROM @schema@.agent_runs r WHERE r.run_id = p_run_id), p_versions);
END $$;
