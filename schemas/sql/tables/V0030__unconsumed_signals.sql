-- Step contexts and wake-ups read only these. With many stored signals, create it CONCURRENTLY before migrating.
CREATE INDEX IF NOT EXISTS signals_unconsumed_idx ON @schema@.signals (tenant_id, task_id, signal_id) WHERE consumed_by IS NULL;
