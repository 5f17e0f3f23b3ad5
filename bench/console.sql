-- For console.py: 500 ready and 500 delayed runs of a handler that no pod has, and a day of samples.
SET LOCAL search_path = holdfast;

CREATE TEMPORARY TABLE seed ON COMMIT DROP AS
SELECT n, lpad(to_hex(n), 32, '0')::uuid AS id, 'pending-' || n AS task, 'absent' AS handler,
       now() - (1000 - n) * interval '1 ms' AS at, CASE WHEN n > 500 THEN now() + interval '1 day' END AS until
  FROM generate_series(1, 1000) n;

INSERT INTO agent_tasks (task_id, active_run_id) SELECT task, id FROM seed;
INSERT INTO agent_runs (run_id, first_run_id, tenant_id, task_id, status, handler, created_at, updated_at, wait_mode, wait_until)
SELECT id, id, 'default', task, 'pending', handler, at, at, CASE WHEN until IS NOT NULL THEN 'none' END, until FROM seed;
INSERT INTO run_data (run_id, labels) SELECT id, jsonb_build_object('customer', (n % 100)::text) FROM seed;
INSERT INTO worker_leases (run_id) SELECT id FROM seed;
INSERT INTO ready (run_id, handler, priority, since) SELECT id, handler, 0, at FROM seed WHERE until IS NULL;
INSERT INTO timers (run_id, at) SELECT id, until FROM seed WHERE until IS NOT NULL;
INSERT INTO activity SELECT date_bin('5 s', now(), 'epoch') - n * interval '5 s', 50, 50, 0, 0, 500, 0, 10, 20
  FROM generate_series(20, 17280) n ON CONFLICT DO NOTHING;
