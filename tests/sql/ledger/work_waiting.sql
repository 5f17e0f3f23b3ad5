-- The probe of an idle pod must be true whenever a claim has something to report.
\ir fixture.inc

CREATE FUNCTION probe.waiting() RETURNS text LANGUAGE sql AS $$
    SELECT coalesce(string_agg(k, ' '), '') FROM unnest('{runs,operations}'::text[]) k, holdfast_v1.work_waiting(k) w WHERE w.waiting
$$;

CREATE FUNCTION probe.wakes(p_kind text, p_change text) RETURNS void LANGUAGE plpgsql AS $$
BEGIN
    PERFORM probe.same(holdfast_v1.work_waiting(p_kind)::text, 'false');
    EXECUTE p_change;
    PERFORM probe.same(p_change || holdfast_v1.work_waiting(p_kind), p_change || true);
    RAISE no_data_found; -- rolls the change back
EXCEPTION WHEN no_data_found THEN
END $$;

DO $$
DECLARE
    v_run uuid := probe.run(1);
    v_op  text;
BEGIN
    PERFORM probe.same(probe.waiting(), '');
    v_op := probe.op(v_run, 'a');
    PERFORM probe.same(probe.waiting(), 'operations');
    PERFORM probe.claim(v_op);
    PERFORM probe.same(probe.waiting(), '');
    PERFORM probe.wakes('pool', $q$INSERT INTO holdfast.followups (kind, subject) VALUES ('admit_key', 'k')$q$);
    PERFORM probe.wakes('sweep', change) FROM unnest(ARRAY[
        'INSERT INTO holdfast.timers (run_id, at) SELECT run_id, now() FROM holdfast.agent_runs',
        'INSERT INTO holdfast.deadlines (run_id, at) SELECT run_id, now() FROM holdfast.agent_runs',
        'UPDATE holdfast.tool_operations SET dispatch_until = now()',
        $q$UPDATE holdfast.tool_operations SET status = 'unknown', revision = revision + 1, escalate_at = now()$q$,
        $q$UPDATE holdfast.worker_leases SET owner = 'pod', expires_at = now()$q$,
        $q$INSERT INTO holdfast.pod_presence (process_id, pod, grace_ms, server_start) VALUES ('p', 'p', 1, now())$q$,
        $q$SELECT holdfast_v1.gate_close('operator', 'test')$q$]) change;
    UPDATE holdfast.tool_operations SET status = 'unknown', revision = revision + 1, not_before = now() + interval '1 hour';
    PERFORM probe.same(probe.waiting(), '');
    UPDATE holdfast.tool_operations SET not_before = now();
    PERFORM probe.same(probe.waiting(), 'operations');
    UPDATE holdfast.tool_operations SET not_before = NULL;
    INSERT INTO holdfast.ready (run_id, tenant_id, handler, priority, since) VALUES (v_run, 'default', 'plan', 0, now());
    PERFORM probe.same(probe.waiting(), 'runs');
    PERFORM holdfast_v1.gate_close('operator', 'test');
    PERFORM probe.same(probe.waiting(), 'runs operations');
END $$;
