-- What `holdfast migrate` checks before an upgrade. Internal.
--
-- The migrator first runs this file on the earlier schema, in a transaction that it rolls back. These functions may
-- therefore call only each other, and must look for a table or column that release 0.1.0 lacks before they use it.

-- oldest_release: returns the oldest release whose pods and commands may use this schema.
CREATE OR REPLACE FUNCTION @schema@.oldest_release() RETURNS text
LANGUAGE sql IMMUTABLE
RETURN '0.10.0';

-- release_numbers: returns a version in a form that sorts 0.10.0 after 0.9.0.
CREATE OR REPLACE FUNCTION @schema@.release_numbers(p_version text) RETURNS numeric[]
LANGUAGE sql IMMUTABLE
RETURN string_to_array(substring(p_version FROM '^[0-9]+(?:[.][0-9]+)*'), '.')::numeric[];

-- outdated_pods: returns the live pods that are older than oldest_release(), each as "NAME (VERSION)".
CREATE OR REPLACE FUNCTION @schema@.outdated_pods() RETURNS text[]
LANGUAGE plpgsql STABLE AS $$
BEGIN
    IF to_regclass('@schema@.pod_reports') IS NULL THEN -- pods of 0.1.0 send no report, but one of them sweeps
        RETURN ARRAY(SELECT DISTINCT split_part(lease.owner, '/', 1) || ' (0.1.0)' FROM @schema@.service_leases lease
                     WHERE lease.owner IS NOT NULL AND lease.expires_at > now() ORDER BY 1);
    END IF;
    RETURN ARRAY(SELECT format('%s (%s)', report.pod, report.version) FROM @schema@.pod_reports report
                 WHERE report.expires_at > now()
                   AND @schema@.release_numbers(report.version) < @schema@.release_numbers(@schema@.oldest_release())
                 ORDER BY report.pod);
END $$;

-- declarations_in_use: returns the handlers and tools that have open work, or that a pod has declared in the last day.
-- Every open run is ready, leased or parked, so this reads no finished one.
CREATE OR REPLACE FUNCTION @schema@.declarations_in_use() RETURNS TABLE (kind text, name text, declaration jsonb)
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN QUERY
    SELECT declared.kind, declared.name, declared.declaration FROM @schema@.registry declared
    WHERE CASE
        WHEN declared.name ^@ 'holdfast.' THEN false
        WHEN declared.seen_at > now() - interval '1 day' THEN true
        WHEN declared.kind = 'tool' THEN declared.name IN (
            SELECT op.tool_name FROM @schema@.tool_operations op WHERE op.status = 'prepared'
            UNION SELECT op.tool_name FROM @schema@.tool_operations op WHERE op.status = 'dispatching'
            UNION SELECT op.tool_name FROM @schema@.tool_operations op WHERE op.status = 'unknown')
        ELSE declared.name IN (
            SELECT run.handler
            FROM (SELECT queued.run_id FROM @schema@.ready queued
                  UNION SELECT timer.run_id FROM @schema@.timers timer
                  UNION SELECT lease.run_id FROM @schema@.worker_leases lease WHERE lease.owner IS NOT NULL
                  UNION SELECT parked.run_id FROM @schema@.agent_runs parked WHERE num_nulls(parked.wait_mode) = 0) open
            JOIN @schema@.agent_runs run ON run.run_id = open.run_id
            WHERE run.status IN ('pending', 'running')) END;
END $$;

-- changes_of_0_10: the rows of upgrade_changes() for an upgrade from a release before 0.10.0.
CREATE OR REPLACE FUNCTION @schema@.changes_of_0_10(p_version integer)
RETURNS TABLE (subject text, names text[], step text)
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN QUERY
    SELECT format('%ss with the behaviour of %s', change.kind, change.defaults),
           array_agg(used.name ORDER BY used.name), change.step
    FROM (VALUES
        ('handler', '0.5', 'An undo is now sent even after your own cleanup, so both could refund: first remove cleanup '
                           'code that an undo replaces. The undos of existing runs will wait for an operator. '
                           'Errors are retried without limit: set max_attempts where you rely on a failure. '
                           'In Python and TypeScript, values keep their types and a missing await fails '
                           'the run. Upgrade an application''s SDK after this migration, and before its pods.'),
        ('handler', '0.6', 'RetryAfter now uses a limited attempt, a failing debounced run or firing gives way to the '
                           'next, and a service keeps its names. Remove the setting defaults, and upgrade an '
                           'application''s SDK after this migration, and before its pods.'),
        ('tool', '0.5', 'A failing tool is now suspended, and a repeatable one is retried without limit. '
                        'Set max_attempts where you rely on a failure.'),
        ('tool', '0.6', 'Calls now avoid a worker on which they keep failing. Remove the setting defaults.')
    ) AS change(kind, defaults, step)
    JOIN @schema@.declarations_in_use() used
      ON used.kind = change.kind AND coalesce(used.declaration ->> 'defaults', '0.5') = change.defaults
    WHERE used.declaration ->> 'kind' IS DISTINCT FROM 'plan'
    GROUP BY change.kind, change.defaults, change.step ORDER BY 1;
    RETURN QUERY
    SELECT 'topics that ingest.max_due no longer throttles', ARRAY['tasks'],
           'Its backlog may now grow to ten million ready runs. If the disk cannot hold them, set ingest.max_ready.'
    FROM @schema@.control settings
    WHERE coalesce((to_jsonb(settings) ->> 'shares_max_due')::boolean, p_version < 83) -- installed before 0.7.0
      AND EXISTS (SELECT FROM @schema@.declarations_in_use() used
                  WHERE used.kind = 'handler' AND used.declaration ->> 'kind' IS DISTINCT FROM 'plan');
    RETURN QUERY
    SELECT 'exec handlers that may have no option signals', array_agg(used.name ORDER BY used.name),
           'Without it, a signal now stays in every context until the handler waits for it. Set '
           'signals = next_decision for a handler that acts on signals without waiting for them.'
    FROM @schema@.declarations_in_use() used
    WHERE used.kind = 'handler' AND used.declaration ->> 'kind' = 'exec'
      AND EXISTS (SELECT FROM @schema@.signals)
    HAVING count(*) > 0;
    IF to_regclass('@schema@.declared_schedules') IS NOT NULL THEN
        -- Pods have declared `allow` whether or not the program had asked for it.
        RETURN QUERY
        SELECT 'schedules that may have no schedule_overlap', array_agg(schedule.name ORDER BY schedule.name),
               'Without that option, a firing now waits for the previous run. Set schedule_overlap = allow where '
               'runs must overlap.'
        FROM @schema@.schedules schedule
        JOIN @schema@.declarations_in_use() used ON used.kind = 'handler' AND used.name = schedule.handler
        WHERE schedule.overlap = 'allow' AND schedule.declared_until IS NOT NULL
          AND used.declaration #> '{flow,batch_size}' IS NULL
        HAVING count(*) > 0;
    END IF;
END $$;

-- directly_called_tools: returns the tools that plans have called for senders that may be bound to a tenant, among the
-- last 100,000 requests. The database knows the tenants' topics from the pods' reports. It does not know a token's
-- tenants, but the API names the sender of each request.
CREATE OR REPLACE FUNCTION @schema@.directly_called_tools() RETURNS text[]
LANGUAGE plpgsql STABLE AS $$
DECLARE
    v_topics text[]; -- NULL: not known
BEGIN
    IF to_regclass('@schema@.pod_reports') IS NOT NULL THEN
        SELECT array_agg(trim(split_part(pair, '=', 1))) INTO v_topics
        FROM @schema@.pod_reports report, jsonb_extract_path(to_jsonb(report), 'config', 'settings') settings,
             string_to_table(concat(settings ->> 'ingest.tenants', ',', settings ->> 'ingest.control_tenants'), ',') pair
        WHERE settings ? 'ingest.tenants';
    END IF;
    RETURN ARRAY(
        SELECT DISTINCT op.tool_name
        FROM (SELECT * FROM @schema@.requests latest ORDER BY latest.created_at DESC LIMIT 100000) request
        CROSS JOIN LATERAL (SELECT FROM @schema@.agent_runs run
                            WHERE run.run_id = request.run_id AND run.handler = 'plan' OFFSET 0) plan
        CROSS JOIN LATERAL (SELECT one.tool_name FROM @schema@.tool_operations one
                            WHERE one.run_id = request.run_id AND one.compensates IS NULL OFFSET 0) op
        WHERE request.verb = 'submit' AND request.outcome = 'created'
          AND (split_part(request.source, '/', 1) = ANY (array_remove(v_topics, ''))
               OR (request.tenant_id <> 'default' AND request.source NOT LIKE 'sql:%'
                   AND coalesce(request.requested_by NOT LIKE 'source.%', v_topics IS NULL)))
        ORDER BY 1);
END $$;

-- changes_of_0_11: the rows of upgrade_changes() for an upgrade from a release before 0.11.0.
CREATE OR REPLACE FUNCTION @schema@.changes_of_0_11()
RETURNS TABLE (subject text, names text[], step text)
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN QUERY
    SELECT 'tools without an undo that can now block a rollback', array_agg(used.name ORDER BY used.name),
           'An automatic rollback now waits for an operator at a later call of such a tool. Once all pods are '
           'upgraded, set needs_no_undo on the tools whose calls may stand when earlier work is undone.'
    FROM @schema@.declarations_in_use() used
    WHERE used.kind = 'tool' AND NOT used.name ^@ 'holdfast.'
      AND NOT (used.declaration ? 'compensate_tool' OR used.declaration @> '{"notice": true}'
               OR used.declaration @> '{"capability": "safe_to_repeat"}')
      AND (EXISTS (SELECT FROM @schema@.declarations_in_use() handler
                   WHERE handler.kind = 'handler' AND handler.declaration ->> 'rollback_on' <> 'never')
           OR EXISTS (SELECT FROM @schema@.tool_operations op WHERE op.tool_name = 'holdfast.undo'))
    HAVING count(*) > 0;
    RETURN QUERY
    SELECT 'tools that the plans of tenants have called', tools,
           'A sender that is bound to a tenant, by its topic or token, can now call a tool only if the option tenants '
           'lists that tenant or is *. Set it in the configuration that the upgraded pods start with.'
    FROM @schema@.directly_called_tools() tools WHERE tools <> '{}';
    RETURN QUERY
    SELECT 'safe_to_repeat tools', array_agg(used.name ORDER BY used.name),
           'A call is no longer sent again after its run was cancelled. Detach a call that must finish all the same.'
    FROM @schema@.declarations_in_use() used
    WHERE used.kind = 'tool' AND used.declaration @> '{"capability": "safe_to_repeat"}'
    HAVING count(*) > 0;
    IF to_regclass('@schema@.declared_schedules') IS NOT NULL THEN
        -- Pods have declared `latest` whether or not the program had asked for it.
        RETURN QUERY
        SELECT 'schedules that may have no schedule_missed', array_agg(schedule.name ORDER BY schedule.name),
               'Without that option, missed times are now kept, and are a finding until they are fired or dismissed. '
               'Set schedule_missed = latest where only the latest time matters.'
        FROM @schema@.schedules schedule
        WHERE schedule.missed = 'latest' AND schedule.declared_until IS NOT NULL
        HAVING count(*) > 0;
    END IF;
    IF to_regclass('@schema@.source_topics') IS NOT NULL THEN
        RETURN QUERY
        SELECT 'topics whose sources may start runs in any order', array_agg(source.topic ORDER BY source.topic),
               'These sources go on, but a new or renamed one waits unless its handler is ordered, debounced or an '
               'entity. Order the handler if events about one key must apply in order. Otherwise set '
               'ordered = false on the source once all pods are upgraded.'
        FROM @schema@.source_topics source
        HAVING count(*) > 0;
    END IF;
END $$;

-- upgrade_changes: returns what an upgrade from the schema version p_version changes without a change of the program.
-- Each row has a kind of subject, the names of those subjects, and their upgrade step.
CREATE OR REPLACE FUNCTION @schema@.upgrade_changes(p_version integer)
RETURNS TABLE (subject text, names text[], step text)
LANGUAGE plpgsql STABLE AS $$
BEGIN
    IF p_version <= 95 THEN -- release 0.9.0
        RETURN QUERY SELECT * FROM @schema@.changes_of_0_10(p_version);
    END IF;
    IF p_version <= 102 THEN -- release 0.10.0
        RETURN QUERY SELECT * FROM @schema@.changes_of_0_11();
    END IF;
END $$;
