-- Every handler has the same rules for retries and rollbacks.

-- The handler's chains that began before this time may have cleaned up by themselves; see rollback/earlier_cleanup.sql.
ALTER TABLE @schema@.registry ADD COLUMN own_cleanup_until timestamptz;

-- A live pod can begin such chains until it next declares its handlers, which extends the time.
UPDATE @schema@.registry handler
SET own_cleanup_until = clock_timestamp()
    + CASE WHEN EXISTS (SELECT FROM @schema@.pod_reports pod WHERE pod.expires_at > now())
           THEN interval '1 minute' ELSE interval '0' END
WHERE handler.kind = 'handler' AND coalesce(handler.declaration ->> 'kind', '') NOT IN ('plan', 'command')
  AND (coalesce(handler.declaration ->> 'defaults', '0.5') = '0.5'
       -- The registry has only the latest declaration, so it misses a rollout that is still under way.
       OR EXISTS (SELECT FROM @schema@.pod_handlers declared
                  WHERE declared.handler = handler.name AND coalesce(declared.options ->> 'defaults', '0.5') = '0.5'));

DROP TABLE @schema@.tool_sets, @schema@.sibling_effects;
ALTER TABLE @schema@.rollback_plans DROP COLUMN has_guards;
ALTER TABLE @schema@.agent_runs
    DROP COLUMN accounted, DROP COLUMN after_code, DROP COLUMN changed_children, DROP COLUMN failed_by_call,
    DROP COLUMN skips_work, DROP COLUMN step_failed_at, DROP COLUMN tool_steps;
