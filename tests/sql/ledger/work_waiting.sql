-- The probe of an idle pod must be true whenever a claim has something to report.
\ir fixture.inc

CREATE FUNCTION probe.waiting() RETURNS text LANGUAGE sql AS $$
    SELECT coalesce(string_agg(k, ' '), '') FROM unnest('{runs,operations}'::text[]) k, holdfast_v1.work_waiting(k) w WHERE w.waiting
$$;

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
