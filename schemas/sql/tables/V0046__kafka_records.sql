-- The position, key and headers of the source's record that started a run. Encrypted for the task.
ALTER TABLE @schema@.run_data ADD COLUMN kafka_record jsonb;
ALTER TABLE @schema@.signals ADD COLUMN start_record jsonb; -- for the run that the signal can start

-- These gain a parameter or a column.
DROP FUNCTION IF EXISTS @iface@.submit, @iface@.signal, @iface@.signal_or_start, @iface@.acquire, @iface@.claim,
    @iface@.admin_histories, @schema@.create_runs, @schema@.take_again, @schema@.step_contexts;
