-- events_read(p_shards[], p_owner, p_epochs[], p_afters[], p_limits[], p_max_age_ms, p_names_only) → events
--                                                                            interface; worker
--
-- The relay's read: of each shard its next events in sequence order, for the holder of the service lease 'shard:<n>' in
-- that epoch. There is no cursor: a row is gone only by events_delete(), so one that commits late with a small number is
-- still found. p_afters (NULL: none) spares scanning dead versions of deleted rows: nothing at or below it is shown, so it
-- may only name what no open transaction can come before. p_max_age_ms (NULL: none): rows older than that are left
-- out. Kafka no longer remembers whether they were published, so a person looks at them (relay_position counts them).
-- A route stops at such a row instead, because a later message may have the same key.
-- p_names_only: without bodies, for who only wants to know which events there are: of them there may be gigabytes.
-- Otherwise a shard's rows end once their bodies reach 16 MiB.
-- p_skip: the sequences of rows that the caller has published, and will delete later.
-- p_details: also the columns details and answer. A duplicate, failure or cancellation always has an answer; see
-- event_details.sql.
--
-- Answer per shard, in the order asked: rows with outcome ok; none: nothing to publish; or a single row gate_closed or
-- not_holder. item is the shard's ordinal in the call. Who is not the holder hears that, also while the gate is closed: it
-- may be closed until the shards that he could take instead were compared with Kafka.
-- handler: of the run, for the events run.*. submission: for its end, the request_id that started it, or '-'.
-- lsn: what this server had flushed when the row was read: at or beyond its commit, and never lost by a crash.
-- system_identifier, server_timeline, server_start: of the server that the row was read from.
-- open_xid: every transaction before it that has written events had ended when the rows were read. next_xid: the one after the
-- highest that had ended then; it and later ones may be open, and their events stand among the rows or before them.
-- Errors: 22023 for arrays of unequal length, a shard twice or out of range, a limit below 1, limits of more than 10,000
-- together; 25001. Locks: gate (shared). Tables: control, service_leases, outbox_events, tool_operations.
CREATE OR REPLACE FUNCTION @iface@.events_read(p_shards integer[], p_owner text, p_epochs bigint[], p_afters bigint[],
                                               p_limits integer[], p_max_age_ms bigint DEFAULT NULL,
                                               p_names_only boolean DEFAULT false, p_details boolean DEFAULT false,
                                               p_skip bigint[] DEFAULT '{}')
RETURNS TABLE (item integer, outcome text, seq bigint, event_id uuid, tenant_id text, task_id text, run_id uuid,
               type text, epoch bigint, revision bigint, timeline bigint, at timestamptz, body jsonb, traceparent text,
               tracestate text, lsn text, system_identifier text, server_timeline bigint, server_start timestamptz,
               open_xid bigint, next_xid bigint, handler text, recovery text, details jsonb, answer jsonb,
               submission text)
LANGUAGE plpgsql VOLATILE SECURITY DEFINER
SET search_path = pg_catalog, @schema@, pg_temp
SET lock_timeout = '2s'
@plan_queue@
SET enable_sort = off
AS $$
#variable_conflict use_column
DECLARE
    v_oldest timestamptz := coalesce(clock_timestamp() - p_max_age_ms * interval '1 millisecond', '-infinity');
    v_start  timestamptz := pg_postmaster_start_time();
    v_writer bigint := @schema@.oldest_writer();
    c        @schema@.control;
    v_open   boolean;
    v_system text := @schema@.server_system()::text;
    v_n      integer;
    v_total  bigint := 0;
    v_held   integer[];
BEGIN
    v_n := @schema@.shards_check('events_read', p_shards, p_owner,
        ARRAY[cardinality(p_shards), cardinality(p_epochs), cardinality(p_afters), cardinality(p_limits)]);
    FOR n IN 1 .. v_n LOOP
        v_total := v_total + p_limits[n];
    END LOOP;
    IF (1 <= ALL (p_limits) AND v_total BETWEEN 1 AND 10000) IS NOT TRUE THEN
        RAISE EXCEPTION 'events_read: the limits % must be positive and total at most 10000', p_limits USING ERRCODE = '22023';
    END IF;
    c := @schema@.read_control(p_hold_gate => true);
    v_open := @schema@.why_closed(c) IS NULL;
    -- Without the rows' locks: they protect no write of this call, and a relay that lost its shard right after this has
    -- lost its transactional id to the next one, too.
    SELECT coalesce(array_agg(i.n::integer), '{}') INTO v_held
      FROM unnest(p_shards, p_epochs) WITH ORDINALITY i (shard, epoch, n)
      JOIN @schema@.service_leases s ON s.name = 'shard:' || i.shard
     WHERE s.owner = p_owner AND s.epoch = i.epoch AND s.expires_at > clock_timestamp();
    FOR n IN 1 .. v_n LOOP
        IF v_open AND n = ANY (v_held) THEN
            IF p_shards[n] >= c.shards AND p_max_age_ms IS NOT NULL AND NOT p_names_only THEN
                p_limits[n] := @schema@.events_before_withheld(p_shards[n], p_afters[n], v_oldest, p_limits[n], p_skip);
            END IF;
            CONTINUE;
        END IF;
        item := n;
        outcome := CASE WHEN n = ANY (v_held) THEN 'gate_closed' ELSE 'not_holder' END;
        RETURN NEXT;
    END LOOP;
    -- An index scan per shard, which gives the order of the sequence.
    RETURN QUERY
    SELECT i.n::integer, 'ok', q.seq, q.event_id, q.tenant_id, q.task_id, q.run_id, q.type, q.epoch,
           q.revision, q.timeline, q.at,
           CASE WHEN p_names_only THEN NULL WHEN q.type ^@ 'submission.' THEN q.body - '$reply'
                WHEN q.type = 'operation.succeeded' AND q.body ? '$result_bytes' THEN @schema@.with_result(q.body)
                ELSE q.body END,
           q.traceparent, q.tracestate,
           (SELECT coalesce(@schema@.flushed_lsn(c.failover_mode)::text, '0/0')), v_system,
           (SELECT @schema@.timeline_of(c.failover_mode, c.timeline)), v_start,
           v_writer, (SELECT pg_snapshot_xmax(pg_current_snapshot())::text::bigint),
           r.handler,
           CASE WHEN p_names_only THEN NULL
                WHEN q.type IN ('run.succeeded', 'run.failed', 'run.cancelled')
                     AND r.run_id IS NOT NULL AND (r.plain AND r.status = 'succeeded') IS NOT TRUE
                THEN @schema@.recovery_facts(r.run_id)
                WHEN q.type IN ('operation.succeeded', 'operation.failed') AND q.body #>> '{operation,tool_name}' = 'holdfast.task'
                THEN @schema@.child_facts(q.body #>> '{operation,operation_id}') END::text,
           CASE WHEN p_details THEN @schema@.event_details(q.type, q.run_id, q.body) END,
           CASE WHEN p_details OR (q.type IN ('submission.duplicate', 'run.failed', 'run.cancelled') AND NOT p_names_only)
                THEN @schema@.event_answer(q.type, q.tenant_id, q.run_id, q.body, q.at, p_details) END,
           CASE WHEN q.type IN ('run.succeeded', 'run.failed', 'run.cancelled') AND NOT p_names_only
                THEN (SELECT d.reply ->> 'submission' FROM @schema@.run_data d WHERE d.run_id = q.run_id) END
      FROM unnest(p_shards, p_afters, p_limits) WITH ORDINALITY i (shard, after, most, n),
           LATERAL (SELECT * FROM @schema@.outbox_events e
                     WHERE e.shard = i.shard AND e.seq > coalesce(i.after, 0) AND e.at >= v_oldest
                       AND e.seq <> ALL (p_skip)
                     ORDER BY e.seq
                     LIMIT CASE WHEN p_names_only THEN i.most
                           ELSE @schema@.fitting_events(i.shard, i.after, v_oldest, i.most, p_skip) END) q
      LEFT JOIN LATERAL (SELECT x.run_id, x.handler, x.plain, x.status FROM @schema@.agent_runs x
                          WHERE q.type LIKE 'run.%' AND x.run_id = q.run_id OFFSET 0) r ON true
     WHERE v_open AND i.n = ANY (v_held);
END
$$;

-- events_before_withheld: p_limit, or the number of the shard's next rows that precede one older than p_oldest.
CREATE OR REPLACE FUNCTION @schema@.events_before_withheld(p_shard integer, p_after bigint, p_oldest timestamptz,
    p_limit integer, p_skip bigint[]) RETURNS integer
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN coalesce((
        SELECT min(next.n) - 1
        FROM (SELECT row_number() OVER (ORDER BY e.seq) AS n, e.at FROM @schema@.outbox_events e
              WHERE e.shard = p_shard AND e.seq > coalesce(p_after, 0) AND e.seq <> ALL (p_skip)
              ORDER BY e.seq LIMIT p_limit) next
        WHERE next.at < p_oldest), p_limit);
END $$;

-- oldest_writer() → bigint: every transaction before this one has ended, or can only put events behind those that are there.
-- Usually the oldest that is open. One that stays open for long, of whatever application, counts only if it has written events:
-- it holds a lock on their table, from before it draws a sequence until what it has written can be read.
CREATE OR REPLACE FUNCTION @schema@.oldest_writer() RETURNS bigint
LANGUAGE plpgsql VOLATILE
AS $$
DECLARE
    v_open bigint := pg_snapshot_xmin(pg_current_snapshot())::text::bigint;
    v_next bigint := pg_snapshot_xmax(pg_current_snapshot())::text::bigint;
BEGIN
    IF v_next - v_open < 1000 THEN
        RETURN v_open;
    END IF;
    -- pg_locks has the lower half of a transaction's number: it is reckoned back from the next one.
    BEGIN
        RETURN v_next - coalesce((
            SELECT max(b.behind)
              FROM pg_locks e
              JOIN pg_locks x ON x.virtualtransaction = e.virtualtransaction AND x.locktype = 'transactionid'
                                 AND x.mode = 'ExclusiveLock'
             CROSS JOIN LATERAL (SELECT (v_next - x.transactionid::text::bigint) & 4294967295 AS behind) b
             WHERE e.locktype = 'relation' AND e.relation = '@schema@.outbox_events'::regclass
               AND e.mode = 'RowExclusiveLock'
               AND e.database = (SELECT d.oid FROM pg_database d WHERE d.datname = current_database())
               AND b.behind <= v_next - v_open), 0); -- else of one that has begun meanwhile
    EXCEPTION WHEN insufficient_privilege OR feature_not_supported THEN
        RETURN v_open; -- always correct, but the relay then reads from further back
    END;
END
$$;
