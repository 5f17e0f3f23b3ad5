-- admin_missed_times(p_query) → document                                interface; operator
--
-- Decides about the kept times of the schedule {tenant, name}, with the requests of admin_backfill_schedule().
-- Returns {firings: [{at, run}], remaining} for the oldest {limit} times, at most 1,000.
-- With one of those and its {input}, fires it and returns {created}. With {dismiss: true}, drops all kept times and
-- returns {dismissed}. Returns {detail} if it refuses.
-- A kept time has never fired, so it may be older than the deduplication window.
-- Errors: 25001, 55P03. Locks: gate (shared), the schedule, its last run.
CREATE OR REPLACE FUNCTION @iface@.admin_missed_times(p_query jsonb)
RETURNS TABLE (document jsonb)
LANGUAGE plpgsql VOLATILE SECURITY DEFINER
SET search_path = pg_catalog, @schema@, pg_temp
SET lock_timeout = '2s'
SET timezone = 'UTC'
@plan_by_index@
AS $$
DECLARE
    v_at    timestamptz := p_query ->> 'at';
    v_open  boolean;
    v_times timestamptz[];
    s       @schema@.schedules;
BEGIN
    PERFORM @schema@.read_committed('admin_missed_times');
    v_open := @schema@.gate_open();
    SELECT * INTO s FROM @schema@.schedules x
    WHERE x.tenant_id = p_query ->> 'tenant' AND x.name = p_query ->> 'name' FOR UPDATE;
    IF NOT FOUND THEN
        document := jsonb_build_object('detail', 'there is no such schedule');
    ELSIF p_query @> '{"dismiss": true}' THEN
        DELETE FROM @schema@.missed_times m WHERE m.kept_id = s.kept_id;
        UPDATE @schema@.schedules x SET kept_count = 0, missed_firings = x.missed_firings + s.kept_count
        WHERE x.firing_id = s.firing_id;
        document := jsonb_build_object('dismissed', s.kept_count);
    ELSIF NOT v_open THEN
        document := jsonb_build_object('detail',
                                       'the failover gate is closed, so firings may be missing that have run');
    ELSIF v_at IS NOT NULL THEN
        document := jsonb_build_object('created', CASE WHEN @schema@.take_missed_time(s, v_at)
            THEN @schema@.backfill_firing(s, v_at, (p_query ->> 'run')::uuid, (p_query ->> 'input')::jsonb)
            ELSE false END);
    ELSE
        v_times := @schema@.oldest_missed_times(s, least((p_query ->> 'limit')::integer, 1000));
        document := jsonb_build_object('remaining', s.kept_count - cardinality(v_times), 'firings', ARRAY(
            SELECT jsonb_build_object('at', u.at,
                                      'run', @schema@.scheduled_run_id(s, (1000 * extract(epoch FROM u.at))::bigint))
            FROM unnest(v_times) AS u(at) ORDER BY u.at));
    END IF;
    RETURN NEXT;
END $$;
