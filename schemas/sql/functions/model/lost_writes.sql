-- The writes that a failover may have lost.

-- history_in_doubt() → boolean                                              internal, @schema@
--
-- Whether a history may have been lost that nobody has looked at yet: this server is not on the timeline that `control`
-- knows (async mode; a synchronous standby has everything), or is another system (a restored dump), or was found to be set
-- back (`gate_close` with the relay's word for it). From then until the gate is opened, what this ledger calls prepared or
-- unsent may have been sent all the same: whoever would treat it as not sent asks here, after the operation's lock, and
-- uses doubt_operations() instead.
--
-- Locks: none: opening changes `control` and doubts in one transaction, and whoever holds the operation's lock is either
-- before that, and sees the old identity, or after it, and sees the doubt. Tables: control.
CREATE OR REPLACE FUNCTION @schema@.history_in_doubt() RETURNS boolean
LANGUAGE plpgsql VOLATILE SECURITY DEFINER
SET search_path = pg_catalog, @schema@, pg_temp
AS $$
BEGIN
    RETURN (SELECT s.system_identifier <> c.system_identifier
                   OR (c.failover_mode = 'async' AND @schema@.server_timeline() <> c.timeline)
                   OR (c.gate_closed AND c.set_back)
              FROM @schema@.control c, pg_control_system() s);
END
$$;

CREATE OR REPLACE FUNCTION @schema@.failover_epochs() RETURNS bigint
LANGUAGE sql IMMUTABLE
RETURN 1000000;

CREATE OR REPLACE FUNCTION @schema@.is_lost_run(p_run_id uuid) RETURNS boolean
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN EXISTS (SELECT FROM @schema@.lost_runs l WHERE l.run_id = p_run_id);
END $$;

-- may_be_lost: whether a new run, or another run of its task, may have executed before the loss at p_lost_before.
CREATE OR REPLACE FUNCTION @schema@.may_be_lost(p_run_id uuid, p_tenant text, p_task text, p_lost_before timestamptz) RETURNS boolean
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN @schema@.run_id_ms(p_run_id) < extract(epoch FROM p_lost_before) * 1000 OR @schema@.is_lost_run(p_run_id)
        OR EXISTS (SELECT FROM @schema@.lost_runs l WHERE l.tenant_id = p_tenant AND l.task_id = p_task) OR @schema@.has_lost_calls(p_tenant, p_task);
END $$;

-- was_published: whether Kafka has this event from before the loss, or a result that it would contradict.
CREATE OR REPLACE FUNCTION @schema@.was_published(p_run_id uuid, p_type text, p_body jsonb) RETURNS boolean
LANGUAGE plpgsql STABLE AS $$
BEGIN
    IF p_type = 'operation.approval_requested' THEN
        RETURN EXISTS (SELECT FROM @schema@.lost_calls c WHERE c.operation_id = p_body #>> '{operation,operation_id}'
                          AND c.status IS NOT NULL AND c.request_digest = p_body #>> '{operation,request_digest}');
    END IF;
    RETURN p_type ^@ 'run.' AND EXISTS (
        SELECT FROM @schema@.lost_runs l WHERE l.run_id = p_run_id AND NOT l.facts ? 'child'
           AND (l.ending <> 'continued' OR (l.ending = 'continued' AND p_type IN ('run.started', 'run.continued'))));
END $$;

-- lost_batch: the leading members that formed a batch before a loss, or NULL.
CREATE OR REPLACE FUNCTION @schema@.lost_batch(p_members uuid[]) RETURNS uuid[]
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN (SELECT p_members[:n] FROM generate_series(1, cardinality(p_members)) n
            WHERE (SELECT @schema@.run_id_ms(p_members[1]) < extract(epoch FROM c.lost_before) * 1000 FROM @schema@.control c)
              AND @schema@.is_lost_run(@schema@.batch_run_id(p_members[:n])) LIMIT 1);
END $$;

-- unreached_lost_calls: up to 20 lost calls that a new call of the family has to wait for. p_retries: it is that of a retry.
CREATE OR REPLACE FUNCTION @schema@.unreached_lost_calls(p_family text, p_retries boolean) RETURNS SETOF text
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN QUERY
    SELECT c.operation_id FROM @schema@.lost_calls c WHERE c.family = p_family AND c.state = 'unreached'
    UNION ALL
    SELECT c.operation_id FROM @schema@.lost_calls c WHERE c.family = p_family AND c.state = 'accounted' AND p_retries
    LIMIT 20;
END $$;

CREATE OR REPLACE FUNCTION @schema@.has_lost_calls(p_tenant text, p_task text) RETURNS boolean
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN EXISTS (SELECT FROM @schema@.unreached_lost_calls(@schema@.family_of(p_tenant, p_task), true));
END $$;

CREATE OR REPLACE FUNCTION @schema@.stopped_by_loss(p_handler text, p_key uuid) RETURNS boolean
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN EXISTS (SELECT FROM @schema@.loss_findings f WHERE f.handler = p_handler AND (f.key = p_key OR f.key IS NULL) AND f.dismissed_at IS NULL);
END $$;

-- forgotten_calls_in: those calls of a finished run. Kafka has neither their requests nor their undos.
CREATE OR REPLACE FUNCTION @schema@.forgotten_calls_in(p_run_id uuid) RETURNS SETOF @schema@.lost_calls
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN QUERY
    SELECT * FROM @schema@.lost_calls c
    WHERE c.run_id = p_run_id AND (SELECT l.ending <> 'continued' FROM @schema@.lost_runs l WHERE l.run_id = p_run_id)
      AND coalesce(c.status = 'succeeded', c.attempts > 0) AND c.tool_name IS DISTINCT FROM 'holdfast.rollback'
      AND (SELECT o.declaration <> '{}' FROM @schema@.tool_operations o
           WHERE o.operation_id = c.operation_id) IS NOT TRUE;
END $$;

-- forgotten_calls: up to 20 of them for these runs, as "STEP (STATUS), ...", or NULL.
CREATE OR REPLACE FUNCTION @schema@.forgotten_calls(p_run_ids uuid[]) RETURNS text
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN (SELECT string_agg(x.name, ', ' ORDER BY x.first_at, x.name) FILTER (WHERE x.n <= 20) || CASE WHEN count(*) > 20 THEN ' and more' ELSE '' END
            FROM (SELECT format('%s (%s)', split_part(c.operation_id, '/', 3), coalesce(c.status, 'unknown')) AS name, c.first_at,
                         row_number() OVER (ORDER BY c.first_at, c.operation_id) AS n
                  FROM unnest(p_run_ids) AS u(run_id), @schema@.forgotten_calls_in(u.run_id) c) x);
END $$;

-- forgotten_calls_of: the same for a run's task and its children.
CREATE OR REPLACE FUNCTION @schema@.forgotten_calls_of(p_run_id uuid) RETURNS text
LANGUAGE plpgsql STABLE AS $$
BEGIN
    IF (SELECT c.lost_before IS NULL FROM @schema@.control c) THEN
        RETURN NULL;
    END IF;
    RETURN @schema@.forgotten_calls(ARRAY(
        SELECT h.run_id FROM unnest(@schema@.chain_family(p_run_id)) AS f(chain), @schema@.chain_of(f.chain) AS h(run_id)));
END $$;

-- awaits_comparison: the server has restarted or been replaced, and a loss may yet be found. Internal.
CREATE OR REPLACE FUNCTION @schema@.awaits_comparison() RETURNS boolean
LANGUAGE plpgsql VOLATILE AS $$
BEGIN
    RETURN (SELECT c.claims_wait_for_relay AND c.relay_checked_start <> pg_postmaster_start_time() FROM @schema@.control c) IS TRUE;
END $$;
