-- {tool: time}: when the run last recorded a step that has the name of a tool. Such a step may have done the work of an undo.
ALTER TABLE @schema@.agent_runs ADD COLUMN tool_steps jsonb;
