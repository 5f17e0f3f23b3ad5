-- Fewer writes per run. Only the catalog changes; existing rows are not rewritten.

-- Ordinary history is kept in the run's own row. The view run_history (views/history.sql) combines it with the stored rows.
ALTER TABLE @schema@.run_history RENAME TO run_events;
-- The columns that never change come last, where an update's WAL record omits them.
ALTER TABLE @schema@.agent_runs
    ADD COLUMN succeeded_at   timestamptz, -- stands for a 'succeeded' row of started_by and the last commit
    ADD COLUMN started_at     timestamptz, -- these two stand for a 'started' row of epoch 1 and revision 1
    ADD COLUMN started_by     text,
    ADD COLUMN inline_created boolean NOT NULL DEFAULT false; -- created_at stands for a 'created' row

-- One function creates these rows together, under the task's lock. The view orphans reports any that lack their parent.
ALTER TABLE @schema@.agent_runs DROP CONSTRAINT agent_runs_tenant_id_task_id_fkey;
ALTER TABLE @schema@.run_data DROP CONSTRAINT run_data_run_id_fkey;
ALTER TABLE @schema@.worker_leases DROP CONSTRAINT worker_leases_run_id_fkey;

-- A batch updates every row of a page at once, so HOT updates need room for a second, larger version of each.
ALTER TABLE @schema@.agent_runs SET (fillfactor = 45);
-- Most of these rows are never updated.
ALTER TABLE @schema@.agent_tasks RESET (fillfactor);
ALTER TABLE @schema@.requests RESET (fillfactor);
-- Scans start at the oldest entries of these queues' indexes, so dead entries must go however large the table is.
ALTER TABLE @schema@.worker_leases SET (autovacuum_vacuum_scale_factor = 0.02, vacuum_index_cleanup = on);
ALTER TABLE @schema@.ready SET (autovacuum_vacuum_scale_factor = 0, autovacuum_vacuum_threshold = 5000);

-- These gain parameters or columns.
DROP FUNCTION IF EXISTS @iface@.submit, @schema@.create_runs;
