-- lock_wait(p_asked) → microseconds                                          internal, @schema@
--
-- What the rows of worker_leases took to lock, as answers carry it in lock_wait_us: the clock is read before (p_asked) and
-- after that one statement. Measured here, for only the database sees this wait apart from the rest of a call. A clock
-- that was set back meanwhile counts as no wait.
CREATE OR REPLACE FUNCTION @schema@.lock_wait(p_asked timestamptz) RETURNS bigint
LANGUAGE sql VOLATILE AS $$
    SELECT greatest(0, (extract(epoch FROM clock_timestamp() - p_asked) * 1000000)::bigint)
$$;
