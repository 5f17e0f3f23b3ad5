-- intake_backlog: which topics a pod should throttle.                                         interface; worker, operator, viewer
--   {max_due, max_ready}  the pod's options
--   {topics}  by name: {handlers} for the topic of sources, {tenant} for that of a tenant, and {} for the shared one
-- Returns {ready, full: {TOPIC: boolean}}. ready is an estimate in a large queue, but exact up to max_due.
-- Errors: 25001. Locks: none.
CREATE OR REPLACE FUNCTION @iface@.intake_backlog(p_query jsonb)
RETURNS TABLE (document jsonb)
LANGUAGE plpgsql VOLATILE SECURITY DEFINER
SET search_path = pg_catalog, @schema@, pg_temp
SET lock_timeout = '2s'
SET plan_cache_mode = force_generic_plan
SET jit = off
AS $$
DECLARE
    v_due      bigint := p_query ->> 'max_due';
    v_ceiling  bigint := coalesce(nullif(p_query ->> 'max_ready', '0')::bigint, greatest(v_due, 10000000));
    v_handlers text[] := @schema@.ready_handlers();
    v_ready    bigint := @schema@.claimable_runs(v_handlers, NULL, coalesce(v_due + 1, 0));
    v_sample   double precision;
BEGIN
    PERFORM @schema@.read_committed('intake_backlog');
    IF v_ready > v_due THEN
        v_sample := @schema@.ready_sample();
        SELECT greatest(v_ready, count(y.priority) / v_sample) INTO v_ready FROM @schema@.ready y TABLESAMPLE SYSTEM (100 * v_sample) REPEATABLE (0);
    END IF;
    RETURN QUERY
    SELECT jsonb_build_object('ready', v_ready, 'full', jsonb_object_agg(k.topic, CASE
               WHEN v_ready > v_ceiling THEN true
               WHEN v_ready <= v_due THEN false
               WHEN k.scope ? 'handlers'
                   THEN @schema@.claimable_runs(ARRAY(SELECT jsonb_array_elements_text(k.scope -> 'handlers')), NULL, v_due + 1) > v_due
               WHEN k.scope ? 'tenant' THEN @schema@.claimable_runs(v_handlers, k.scope ->> 'tenant', v_due + 1) > v_due
               ELSE false END))
    FROM jsonb_each(p_query -> 'topics') AS k(topic, scope);
END $$;
