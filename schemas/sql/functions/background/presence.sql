-- Early takeover. A pod holds a shared advisory lock on its heartbeat connection. PostgreSQL releases the lock when that
-- connection closes, and other pods then expire the pod's leases. A wrong verdict costs repeated work only: the epoch fences
-- the former holder, as after any expiry.

-- presence_key(p_process_id) → bigint: the advisory lock of a process. It also guards the row in pod_presence.
CREATE OR REPLACE FUNCTION @schema@.presence_key(p_process_id text) RETURNS bigint
LANGUAGE sql IMMUTABLE
RETURN hashtextextended('holdfast presence @schema@ ' || p_process_id, 0);

-- presence_join(p_token, p_pod, p_backend_pid, p_grace_ms) → registered                               interface; worker
--
-- Ties the leases of p_token's process to this connection. They may be expired once it has been closed for p_grace_ms.
-- p_backend_pid is the process ID that the client received at login. A pooler invents that number, and its server
-- connections say nothing about its clients, so a mismatch registers nothing.
-- Errors: 22023, 25001. Locks: presence (advisory, shared, until the session ends). Tables: pod_presence.
CREATE OR REPLACE FUNCTION @iface@.presence_join(p_token uuid, p_pod text, p_backend_pid integer, p_grace_ms bigint)
RETURNS TABLE (registered boolean)
LANGUAGE plpgsql VOLATILE SECURITY DEFINER
SET search_path = pg_catalog, @schema@, pg_temp
SET lock_timeout = '2s'
AS $$
DECLARE
    v_process text := @schema@.process_of(p_token::text);
BEGIN
    PERFORM @schema@.read_committed('presence_join');
    IF p_token IS NULL OR coalesce(p_pod, '') = '' OR coalesce(p_grace_ms, 0) NOT BETWEEN 1 AND 600000 THEN
        RAISE EXCEPTION 'presence_join: a token, a pod name and a grace period of 1 to 600000 ms are required'
            USING ERRCODE = '22023';
    END IF;
    IF p_backend_pid IS DISTINCT FROM pg_backend_pid() THEN
        RETURN QUERY SELECT * FROM @iface@.presence_leave(p_token); -- an earlier connection may have been direct
        RETURN;
    END IF;
    -- Shared, because the backend of the pod's previous connection may still exist.
    PERFORM pg_advisory_lock_shared(@schema@.presence_key(v_process));
    INSERT INTO @schema@.pod_presence (process_id, pod, grace_ms, server_start)
    VALUES (v_process, left(p_pod, 200), p_grace_ms, pg_postmaster_start_time())
        ON CONFLICT (process_id) DO UPDATE
       SET grace_ms = excluded.grace_ms, server_start = excluded.server_start, missing_since = NULL;
    RETURN QUERY SELECT true;
END
$$;

-- presence_leave(p_token) → registered (false)                                                        interface; worker
--
-- Withdraws the registration, so that closing the connection expires nothing.
-- Errors: 25001. Locks: presence (advisory, shared). Tables: pod_presence.
CREATE OR REPLACE FUNCTION @iface@.presence_leave(p_token uuid)
RETURNS TABLE (registered boolean)
LANGUAGE plpgsql VOLATILE SECURITY DEFINER
SET search_path = pg_catalog, @schema@, pg_temp
SET lock_timeout = '2s'
AS $$
DECLARE
    v_process text := @schema@.process_of(p_token::text);
BEGIN
    PERFORM @schema@.read_committed('presence_leave');
    PERFORM pg_advisory_xact_lock_shared(@schema@.presence_key(v_process));
    DELETE FROM @schema@.pod_presence p WHERE p.process_id = v_process;
    RETURN QUERY SELECT false;
END
$$;

-- end_repeatable_claims(p_process_ids[]): moves the deadline of their tool claims to now where another attempt is harmless even if
-- the pod is alive and sends until the old deadline. That excludes a call that such a late request could repeat after its undo.
-- Locks: operations (SKIP LOCKED; a skipped claim keeps its deadline). Tables: tool_operations.
CREATE OR REPLACE FUNCTION @schema@.end_repeatable_claims(p_process_ids text[]) RETURNS void
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    t     timestamptz := clock_timestamp();
    v_ids text[];
BEGIN
    v_ids := ARRAY(SELECT o.operation_id FROM @schema@.tool_operations o
                    WHERE @schema@.is_claimed(o.status, o.dispatch_until) AND o.dispatch_until > t
                      AND EXISTS (SELECT FROM unnest(p_process_ids) p(id) WHERE strpos(o.dispatch_owner, '/' || p.id) > 0)
                      AND @schema@.may_repeat_key(o, o.dispatch_until) AND @schema@.policy_of(o.declaration) <> 'remote_cancel'
                      AND (o.capability = 'idempotency_key' OR coalesce(o.declaration ->> 'compensate_tool', '') = '')
                      FOR NO KEY UPDATE SKIP LOCKED);
    UPDATE @schema@.tool_operations o SET dispatch_until = t WHERE o.operation_id = ANY (v_ids);
END
$$;

-- expire_processes(p_process_ids[]) → the processes that hold no valid lease any more
--
-- Expires their run and service leases. Tool claims that cannot be repeated keep their deadline: a request may still be on its way.
-- Locks (all SKIP LOCKED): leases, service leases, relay_pods, operations. Tables: theirs.
CREATE OR REPLACE FUNCTION @schema@.expire_processes(p_process_ids text[]) RETURNS text[]
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    v_runs     uuid[];
    v_services text[];
    v_relays   text[];
    t          timestamptz;
BEGIN
    v_runs := ARRAY(SELECT l.run_id FROM @schema@.worker_leases l
                     WHERE l.owner IS NOT NULL AND @schema@.process_of(l.owner) = ANY (p_process_ids)
                       FOR NO KEY UPDATE SKIP LOCKED);
    v_services := ARRAY(SELECT s.name FROM @schema@.service_leases s WHERE @schema@.process_of(s.owner) = ANY (p_process_ids)
                           FOR NO KEY UPDATE SKIP LOCKED);
    v_relays := ARRAY(SELECT r.owner FROM @schema@.relay_pods r WHERE @schema@.process_of(r.owner) = ANY (p_process_ids)
                         FOR NO KEY UPDATE SKIP LOCKED);
    t := clock_timestamp();
    UPDATE @schema@.worker_leases l SET expires_at = t, updated_at = t WHERE l.run_id = ANY (v_runs) AND l.expires_at > t;
    UPDATE @schema@.service_leases s SET expires_at = t, updated_at = t WHERE s.name = ANY (v_services) AND s.expires_at > t;
    UPDATE @schema@.relay_pods r SET expires_at = t WHERE r.owner = ANY (v_relays) AND r.expires_at > t;
    PERFORM @schema@.end_repeatable_claims(p_process_ids);
    RETURN ARRAY(SELECT unnest(p_process_ids)
                 EXCEPT SELECT @schema@.process_of(l.owner) FROM @schema@.worker_leases l WHERE l.owner IS NOT NULL AND l.expires_at > t
                 EXCEPT SELECT @schema@.process_of(s.owner) FROM @schema@.service_leases s WHERE s.expires_at > t);
END
$$;

-- presence_check(p_token) → dead, wait_ms                                                             interface; worker
--
-- Starts the grace period of other pods whose connection has closed, and expires the leases of those whose grace period is
-- over. The sweep then handles these leases like any that expired. Needs no service lease, because the dead pod may hold it.
--   dead     names of the pods that this call declared dead
--   wait_ms  time until the next grace period ends; NULL if no pod is missing
-- Errors: 25001. Locks: presence (advisory), then those of expire_processes(); never waits. Tables: pod_presence and theirs.
CREATE OR REPLACE FUNCTION @iface@.presence_check(p_token uuid)
RETURNS TABLE (dead text[], wait_ms bigint)
LANGUAGE plpgsql VOLATILE SECURITY DEFINER
SET search_path = pg_catalog, @schema@, pg_temp
SET lock_timeout = '2s'
@plan_once@
AS $$
DECLARE
    v_self    text := @schema@.process_of(p_token::text);
    v_missing text[];
    v_dead    text[];
    v_names   text[];
    t         timestamptz;
BEGIN
    PERFORM @schema@.read_committed('presence_check');
    SELECT array_agg(p.process_id) FILTER (WHERE pg_try_advisory_xact_lock(@schema@.presence_key(p.process_id)))
      INTO v_missing FROM @schema@.pod_presence p WHERE p.process_id <> v_self;
    t := clock_timestamp();
    IF v_missing IS NOT NULL THEN
        DELETE FROM @schema@.pod_presence p WHERE p.process_id = ANY (v_missing) AND p.server_start <> pg_postmaster_start_time();
        UPDATE @schema@.pod_presence p SET missing_since = t -- again if the clock was set back
         WHERE p.process_id = ANY (v_missing) AND (p.missing_since IS NULL OR p.missing_since > t);
        SELECT array_agg(p.process_id) INTO v_dead FROM @schema@.pod_presence p
         WHERE p.process_id = ANY (v_missing) AND p.missing_since + p.grace_ms * interval '1 millisecond' <= t;
    END IF;
    IF v_dead IS NOT NULL THEN
        v_dead := @schema@.expire_processes(v_dead);
        WITH gone AS (DELETE FROM @schema@.pod_presence p WHERE p.process_id = ANY (v_dead) RETURNING p.pod)
        SELECT array_agg(gone.pod) INTO v_names FROM gone;
    END IF;
    RETURN QUERY
    SELECT coalesce(v_names, '{}'), min(greatest(0, p.grace_ms - floor(extract(epoch FROM t - p.missing_since) * 1000)))::bigint
      FROM @schema@.pod_presence p WHERE p.missing_since IS NOT NULL AND p.process_id <> v_self;
END
$$;
