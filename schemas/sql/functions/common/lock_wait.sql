-- lock_wait(p_asked) → microseconds                                          internal, @schema@
--
-- What the rows of worker_leases took to lock, as answers carry it in lock_wait_us: the clock is read before (p_asked) and
-- after that one statement. Measured here, for only the database sees this wait apart from the rest of a call. A clock
-- that was set back meanwhile counts as no wait.
CREATE OR REPLACE FUNCTION @schema@.lock_wait(p_asked timestamptz) RETURNS bigint
LANGUAGE sql VOLATILE AS $$
    SELECT greatest(0, (extract(epoch FROM clock_timestamp() - p_asked) * 1000000)::bigint)
$$;

-- shorten_lock_wait: if p_ms is 1 to 5000, makes it the transaction's lock_timeout and returns the previous one. Otherwise NULL.
CREATE OR REPLACE FUNCTION @schema@.shorten_lock_wait(p_ms bigint) RETURNS text
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    v_previous text;
BEGIN
    IF p_ms BETWEEN 1 AND 5000 THEN
        v_previous := current_setting('lock_timeout');
        PERFORM set_config('lock_timeout', p_ms::text, true);
    END IF;
    RETURN v_previous;
END $$;
