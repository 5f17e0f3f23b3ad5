-- gate_open() → boolean                                                      internal, @schema@
--
-- The failover gate (protocol section 10), evaluated by every gated function inside its own transaction:
-- claim, acquire, claim_operations, claim_unknown, events_read. Call it first, before any row lock:
--
--     IF NOT @schema@.gate_open() THEN … answer 'gate_closed' … END IF;
--
-- It takes the gate's advisory lock shared, and keeps it to the end of the transaction: a `gate_close` that has
-- returned therefore knows that every claim given out before is committed and visible, and that none follows.
--
-- Open means: nobody closed it, the server is the system and on the timeline that `control` knows, in `strict` mode this
-- very transaction is committed to a synchronous standby, and where claims wait for the relay, it has compared every
-- shard with Kafka since this server started (a server that was set back to an older copy of its data looks like any
-- other; only Kafka remembers more). The timeline is read from the WAL that is being written; the control file lags
-- behind a promotion.
--
-- Locks: gate (shared). Tables: control. Roles: none (called by interface functions).
CREATE OR REPLACE FUNCTION @schema@.gate_open() RETURNS boolean
LANGUAGE plpgsql VOLATILE SECURITY DEFINER
SET search_path = pg_catalog, @schema@, pg_temp
AS $$
BEGIN
    RETURN @schema@.why_closed(@schema@.read_control(true)) IS NULL;
END
$$;

-- read_control: the control row. With p_hold_gate, it is read under the gate's lock, so why_closed() of it is binding.
CREATE OR REPLACE FUNCTION @schema@.read_control(p_hold_gate boolean) RETURNS @schema@.control
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    c @schema@.control;
BEGIN
    IF p_hold_gate THEN
        PERFORM pg_advisory_xact_lock_shared(@schema@.gate_key());
    END IF;
    -- A statement of its own: its snapshot is younger than the lock.
    SELECT * INTO STRICT c FROM @schema@.control;
    RETURN c;
END $$;

-- gate_key() → bigint: the advisory lock of this installation's gate; several may share one database.
CREATE OR REPLACE FUNCTION @schema@.gate_key() RETURNS bigint
LANGUAGE sql IMMUTABLE
RETURN hashtextextended('holdfast gate @schema@', 0);

-- shown_timeline: also on a standby.
CREATE OR REPLACE FUNCTION @schema@.shown_timeline(c @schema@.control) RETURNS bigint
LANGUAGE plpgsql VOLATILE AS $$
BEGIN
    IF c.failover_mode = 'storage' THEN
        RETURN c.timeline;
    END IF;
    RETURN coalesce(@schema@.server_timeline(), (pg_control_checkpoint()).timeline_id);
END $$;

-- flushed_lsn: how far the WAL is flushed, or on a standby replayed; NULL in storage mode.
CREATE OR REPLACE FUNCTION @schema@.flushed_lsn(p_mode text) RETURNS pg_lsn
LANGUAGE plpgsql VOLATILE AS $$
BEGIN
    IF p_mode = 'storage' THEN
        RETURN NULL;
    END IF;
    RETURN CASE WHEN pg_is_in_recovery() THEN pg_last_wal_replay_lsn() ELSE pg_current_wal_flush_lsn() END;
END $$;

-- gate_reason() → text: why the gate is closed, NULL when it is open. Takes no lock: alone it only informs.
CREATE OR REPLACE FUNCTION @schema@.gate_reason() RETURNS text
LANGUAGE plpgsql VOLATILE SECURITY DEFINER
SET search_path = pg_catalog, @schema@, pg_temp
AS $$
BEGIN
    RETURN @schema@.why_closed(@schema@.read_control(false));
END
$$;

-- server_system: the server's system identifier. It cannot change during a session, and IMMUTABLE makes it a constant of the
-- caller's plan, so the control file is read once. Never use it in an index or other stored expression.
CREATE OR REPLACE FUNCTION @schema@.server_system() RETURNS bigint
LANGUAGE plpgsql IMMUTABLE AS $$
BEGIN
    RETURN (pg_control_system()).system_identifier;
END $$;

-- why_closed: gate_reason() for a caller that has read control.
CREATE OR REPLACE FUNCTION @schema@.why_closed(c @schema@.control) RETURNS text
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    v_system   bigint := @schema@.server_system();
    v_timeline bigint := @schema@.timeline_of(c.failover_mode, c.timeline);
BEGIN
    RETURN CASE
        WHEN v_timeline IS NULL OR current_setting('transaction_read_only') = 'on' THEN 'not_primary'
        WHEN c.other_topics THEN 'other_topics'
        WHEN c.gate_closed THEN coalesce(c.gate_reason, 'closed')
        WHEN v_system <> c.system_identifier THEN 'other_system'
        WHEN v_timeline <> c.timeline THEN 'other_timeline'
        WHEN c.failover_mode = 'strict' AND current_setting('synchronous_commit') NOT IN ('on', 'remote_apply')
            THEN 'not_synchronous'
        WHEN c.failover_mode = 'strict' AND btrim(current_setting('synchronous_standby_names')) = ''
            THEN 'no_synchronous_standby'
        WHEN c.claims_wait_for_relay AND c.relay_checked_start IS DISTINCT FROM pg_postmaster_start_time()
            THEN 'relay_unchecked'
    END;
END
$$;

-- gate_is_closed: false on a standby, which cannot tell. It takes no lock, so it does not permit a claim.
CREATE OR REPLACE FUNCTION @schema@.gate_is_closed() RETURNS boolean
LANGUAGE plpgsql VOLATILE AS $$
BEGIN
    RETURN coalesce(@schema@.gate_reason() <> 'not_primary', false);
END $$;
