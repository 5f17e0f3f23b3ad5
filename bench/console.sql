-- For console.py: bench.runs finished runs (one in 1,000 failed), 500 ready and 500 delayed runs, and a day of samples.
SET LOCAL session_replication_role = replica; -- the transition triggers allow only pending runs to be inserted
SET LOCAL search_path = holdfast;

CREATE TEMPORARY TABLE seed ON COMMIT DROP AS
SELECT n, lpad(to_hex(n), 32, '0')::uuid AS id, 'task-' || n AS task, 'h' || n % 10 AS handler,
       now() - (total + 2000 - n) * interval '100 ms' AS at,
       CASE WHEN n > total THEN 'pending' WHEN n % 1000 = 0 THEN 'failed' ELSE 'succeeded' END AS status,
       CASE WHEN n > total + 500 THEN now() + interval '1 day' END AS until
  FROM CAST(current_setting('bench.runs') AS integer) total, generate_series(1, total + 1000) n;

INSERT INTO agent_tasks (task_id, active_run_id) SELECT task, id FROM seed;
INSERT INTO agent_runs (run_id, first_run_id, tenant_id, task_id, status, handler, created_at, updated_at, wait_mode, wait_until)
SELECT id, id, 'default', task, status, handler, at, at, CASE WHEN until IS NOT NULL THEN 'none' END, until FROM seed;
INSERT INTO run_data (run_id, labels) SELECT id, jsonb_build_object('customer', (n % 100)::text) FROM seed;
INSERT INTO worker_leases (run_id) SELECT id FROM seed;
INSERT INTO requests (tenant_id, request_key, verb, digest, task_id, run_id, outcome, created_at)
SELECT 'default', 'r:' || n, 'submit', 'd', task, id, 'created', at FROM seed;
INSERT INTO run_history (at, tenant_id, task_id, run_id, kind, to_status, epoch, revision)
SELECT at, 'default', task, id, status, status, 1, 1 FROM seed WHERE status <> 'pending';
INSERT INTO ready (run_id, handler, priority, since) SELECT id, handler, 0, at FROM seed WHERE status = 'pending' AND until IS NULL;
INSERT INTO timers (run_id, at) SELECT id, until FROM seed WHERE until IS NOT NULL;
INSERT INTO activity SELECT date_bin('5 s', now(), 'epoch') - n * interval '5 s', 50, 50, 0, 0, 500, 0, 10, 20
  FROM generate_series(20, 17280) n ON CONFLICT DO NOTHING;
