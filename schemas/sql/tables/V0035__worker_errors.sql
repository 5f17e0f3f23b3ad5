-- The workers of a pod that are not running: {worker: {detail, output}}. NULL if all are running.
ALTER TABLE @schema@.pod_reports ADD COLUMN worker_errors jsonb;
