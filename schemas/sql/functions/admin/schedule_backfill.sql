-- Fires a schedule for past times. Each run's input is encrypted for it, so the caller lists the times and then fires each.

-- backfill_firing: creates the run of a locked schedule for p_at, unless that time has or had a task. Internal.
CREATE OR REPLACE FUNCTION @schema@.backfill_firing(s @schema@.schedules, p_at timestamptz, p_run_id uuid, p_input jsonb) RETURNS boolean
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    v_task constant text := @schema@.firing_task_id(s.name, p_at);
BEGIN
    INSERT INTO @schema@.agent_tasks (tenant_id, task_id, active_run_id) VALUES (s.tenant_id, v_task, p_run_id) ON CONFLICT DO NOTHING;
    IF NOT FOUND THEN
        RETURN false;
    ELSIF @schema@.remembered_run(s.tenant_id, v_task) IS NOT NULL THEN -- after the insert, which waits for a purge
        DELETE FROM @schema@.agent_tasks k WHERE k.tenant_id = s.tenant_id AND k.task_id = v_task;
        RETURN false;
    END IF;
    PERFORM @schema@.enter_last_firing(s);
    PERFORM @schema@.create_runs(clock_timestamp(), ARRAY[@schema@.make_run(p_run_id, s.tenant_id, v_task, s.handler,
        p_priority => s.priority, p_max_attempts => s.max_attempts, p_input => p_input,
        p_labels => jsonb_build_object('schedule', s.name))]);
    PERFORM @schema@.queue_firing(s, p_run_id) WHERE s.overlap <> 'allow';
    RETURN true;
END $$;

-- has_fired: whether backfill_firing() would skip this time. Internal.
CREATE OR REPLACE FUNCTION @schema@.has_fired(s @schema@.schedules, p_at timestamptz) RETURNS boolean
LANGUAGE plpgsql STABLE AS $$
DECLARE
    v_task constant text := @schema@.firing_task_id(s.name, p_at);
BEGIN
    RETURN EXISTS (SELECT FROM @schema@.agent_tasks k WHERE k.tenant_id = s.tenant_id AND k.task_id = v_task)
        OR @schema@.remembered_run(s.tenant_id, v_task) IS NOT NULL;
END $$;

-- admin_backfill_schedule(p_query) → document                           interface; operator
--
-- With {tenant, name, since, until}, returns {firings: [{at, run}]} for the times from since up to, but excluding, until or now.
-- With {dry_run: true}, each also has fired.
-- With one of those and its {input} (JSON text, encrypted for that run) instead, fires it and returns {created}.
-- Returns {detail} if it refuses. Errors: 25001, 55P03. Locks: gate (shared), the schedule, its last run.
CREATE OR REPLACE FUNCTION @iface@.admin_backfill_schedule(p_query jsonb)
RETURNS TABLE (document jsonb)
LANGUAGE plpgsql VOLATILE SECURITY DEFINER
SET search_path = pg_catalog, @schema@, pg_temp
SET lock_timeout = '2s'
SET timezone = 'UTC'
@plan_by_index@
AS $$
DECLARE
    v_most    constant integer := 1000;
    v_at      timestamptz := coalesce(p_query ->> 'at', p_query ->> 'since');
    v_until   timestamptz := least((p_query ->> 'until')::timestamptz, clock_timestamp());
    v_oldest  timestamptz := @schema@.oldest_record(clock_timestamp());
    v_open    boolean;
    v_refusal text;
    v_firings jsonb[] := '{}';
    s         @schema@.schedules;
BEGIN
    PERFORM @schema@.read_committed('admin_backfill_schedule');
    v_open := @schema@.gate_open();
    SELECT * INTO s FROM @schema@.schedules x WHERE x.tenant_id = p_query ->> 'tenant' AND x.name = p_query ->> 'name' FOR UPDATE;
    IF NOT FOUND THEN
        v_refusal := 'there is no such schedule';
    ELSIF NOT v_open THEN
        v_refusal := 'the failover gate is closed, so firings may be missing that have run';
    ELSIF (v_at < v_until) IS NOT TRUE THEN
        v_refusal := 'since must be a past time before until';
    ELSIF v_at < v_oldest THEN
        v_refusal := format('the deduplication window begins at %s; an earlier firing may have run and been forgotten', date_trunc('second', v_oldest));
    ELSIF p_query ? 'at' THEN
        PERFORM @schema@.take_missed_time(s, v_at);
        document := jsonb_build_object('created', @schema@.backfill_firing(s, v_at, (p_query ->> 'run')::uuid, (p_query ->> 'input')::jsonb));
    ELSIF @schema@.cron_count(s.cron, s.time_zone, v_at, v_until) > v_most THEN
        v_refusal := format('the period has more than %s firings; backfill it in parts', v_most);
    ELSE
        v_at := @schema@.cron_next(s.cron, s.time_zone, v_at - interval '1 microsecond');
        WHILE v_at < v_until LOOP
            v_firings := v_firings || (jsonb_build_object('at', v_at,
                    'run', @schema@.scheduled_run_id(s, (1000 * extract(epoch FROM v_at))::bigint))
                || CASE WHEN p_query @> '{"dry_run": true}'
                        THEN jsonb_build_object('fired', @schema@.has_fired(s, v_at)) ELSE '{}' END);
            v_at := @schema@.cron_next(s.cron, s.time_zone, v_at);
        END LOOP;
        document := jsonb_build_object('firings', v_firings);
    END IF;
    RETURN QUERY SELECT coalesce(document, jsonb_build_object('detail', v_refusal));
END $$;
