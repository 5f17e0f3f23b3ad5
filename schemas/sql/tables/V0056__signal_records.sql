-- The position, key and headers of the source's record that became a signal. Encrypted for the signal, and copied with its payload.
ALTER TABLE @schema@.signals ADD COLUMN signal_record jsonb;
ALTER TABLE @schema@.requests ADD COLUMN signal_record jsonb;
ALTER TABLE @schema@.keyed_events ADD COLUMN signal_record jsonb;

-- These gain a parameter.
DROP FUNCTION IF EXISTS @iface@.signal, @iface@.signal_or_start, @iface@.store_events;
