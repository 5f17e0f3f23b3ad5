-- A copy of the run's priority, so that one index yields a tool's waiting operations in dispatch order.
ALTER TABLE @schema@.tool_operations ADD COLUMN priority integer NOT NULL DEFAULT 0;
UPDATE @schema@.tool_operations o SET priority = r.priority
  FROM @schema@.agent_runs r WHERE r.run_id = o.run_id AND o.status = 'prepared' AND r.priority <> 0;
DROP INDEX @schema@.tool_operations_prepared_idx;
CREATE INDEX tool_operations_prepared_idx ON @schema@.tool_operations (tool_name, priority DESC, created_at)
    WHERE status = 'prepared';
