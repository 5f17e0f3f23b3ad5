-- The effects of earlier runs that a retry has not adopted. Internal; these functions write nothing.

-- call_target: the tool of a call, or the handler of a child.
CREATE OR REPLACE FUNCTION @schema@.call_target(p_tool text, p_declaration jsonb) RETURNS text
LANGUAGE sql IMMUTABLE
RETURN CASE p_tool WHEN 'holdfast.task' THEN p_tool || '/' || coalesce(p_declaration ->> 'handler', '') ELSE p_tool END;
