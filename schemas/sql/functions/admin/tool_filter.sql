-- has_unsuccessful_call: the filter "tool" of a list of runs. Internal.
CREATE OR REPLACE FUNCTION @schema@.has_unsuccessful_call(p_run_id uuid, p_tool text) RETURNS boolean
LANGUAGE plpgsql STABLE @plan_once@ AS $$
BEGIN
    RETURN EXISTS (SELECT FROM (SELECT x.tool_name, x.status FROM @schema@.tool_operations x
                                WHERE x.run_id = p_run_id OFFSET 0) o
                   WHERE o.tool_name = p_tool AND o.status <> 'succeeded');
END $$;
