-- barrier() → outcome                                                        interface; worker
--
-- The durability barrier: one small write. When the call has answered, what was committed before it began is as durable
-- as its own commit is; in strict mode that is on the synchronous standby. What is read is not yet what is replicated,
-- so the relay calls it between reading a batch and publishing it.
-- Outcomes: ok. Errors: 25001. Locks and tables: none.
CREATE OR REPLACE FUNCTION @iface@.barrier()
RETURNS TABLE (outcome text)
LANGUAGE plpgsql VOLATILE SECURITY DEFINER
SET search_path = pg_catalog, @schema@, pg_temp
AS $$
BEGIN
    PERFORM @schema@.read_committed('barrier');
    PERFORM @schema@.write_barrier();
    RETURN QUERY SELECT 'ok';
END
$$;

-- write_barrier: makes this transaction write WAL. Internal.
CREATE OR REPLACE FUNCTION @schema@.write_barrier() RETURNS void
LANGUAGE plpgsql VOLATILE AS $$
BEGIN
    IF (SELECT c.failover_mode = 'storage' FROM @schema@.control c) THEN
        INSERT INTO @schema@.barrier_writes VALUES (pg_current_xact_id());
        DELETE FROM @schema@.barrier_writes b WHERE b.xid = pg_current_xact_id();
        RETURN;
    END IF;
    PERFORM pg_logical_emit_message(true, 'holdfast', 'barrier');
END $$;
