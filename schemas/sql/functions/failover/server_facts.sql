-- server_facts() → one row                                                   interface; worker, operator, viewer
--
-- What a pod checks at start and `doctor` explains: which server this is, whether it keeps what it acknowledges, the
-- installation's version and ceilings, and what the login role may do that it should not, or lacks. Works on a standby.
-- Errors: 25001. Locks: none. Tables: control.
CREATE OR REPLACE FUNCTION @iface@.server_facts()
RETURNS TABLE (
    in_recovery boolean, read_only boolean, system_identifier bigint, timeline bigint, lsn bigint, clock timestamptz,
    version_num integer, fsync boolean, full_page_writes boolean, synchronous_commit text,
    synchronous_standby_names text, wal_level text, max_connections integer, client_connection_check_interval_ms bigint,
    schema_version integer, oldest_interface integer, failover_mode text, shards integer, max_batch integer,
    max_lease_ttl_ms bigint, max_claim_ttl_ms bigint, max_service_ttl_ms bigint, max_body_bytes integer,
    max_event_bytes integer, request_keep_ms bigint, gate_open boolean, gate_reason text,
    login text, login_superuser boolean, login_can_make_temp boolean, login_worker boolean, login_operator boolean,
    login_viewer boolean, login_connection_limit integer, lock_timeout_ms bigint, statement_timeout_ms bigint,
    idle_in_transaction_timeout_ms bigint, oldest_release text)
LANGUAGE plpgsql VOLATILE SECURITY DEFINER
SET search_path = pg_catalog, @schema@, pg_temp
AS $$
#variable_conflict use_column
DECLARE
    v_standby boolean := pg_is_in_recovery();
    v_reason  text;
    v_super   boolean;
    v_limit   integer;
BEGIN
    PERFORM @schema@.read_committed('server_facts');
    v_reason := @schema@.gate_reason();
    BEGIN
        SELECT u.rolsuper, u.rolconnlimit INTO v_super, v_limit FROM pg_roles u WHERE u.rolname = session_user;
    EXCEPTION WHEN insufficient_privilege THEN
        v_super := current_setting('is_superuser'); -- SECURITY DEFINER does not change this setting
        v_limit := -1;
    END;
    RETURN QUERY
    SELECT v_standby, current_setting('transaction_read_only')::boolean, s.system_identifier,
           @schema@.shown_timeline(c), coalesce(@schema@.flushed_lsn(c.failover_mode) - '0/0'::pg_lsn, 0)::bigint,
           clock_timestamp(), current_setting('server_version_num')::integer, current_setting('fsync')::boolean,
           current_setting('full_page_writes')::boolean, current_setting('synchronous_commit'),
           current_setting('synchronous_standby_names'), current_setting('wal_level'),
           current_setting('max_connections')::integer,
           (extract(epoch FROM current_setting('client_connection_check_interval')::interval) * 1000)::bigint,
           c.schema_version, c.oldest_interface, c.failover_mode, c.shards, c.max_batch, c.max_lease_ttl_ms,
           c.max_claim_ttl_ms, c.max_service_ttl_ms, c.max_body_bytes, c.max_event_bytes, c.request_keep_ms, v_reason IS NULL, v_reason,
           session_user::text, v_super,
           has_database_privilege(session_user, current_database(), 'TEMPORARY'),
           @schema@.login_has_role('worker'), @schema@.login_has_role('operator'),
           @schema@.login_has_role('viewer'), v_limit,
           (extract(epoch FROM current_setting('lock_timeout')::interval) * 1000)::bigint,
           (extract(epoch FROM current_setting('statement_timeout')::interval) * 1000)::bigint,
           (extract(epoch FROM current_setting('idle_in_transaction_session_timeout')::interval) * 1000)::bigint,
           @schema@.oldest_release()
      FROM @schema@.control c, pg_control_system() s;
END
$$;
