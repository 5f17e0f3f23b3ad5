-- Puts events into the outbox, in the order of the arrays.
-- What a caller must hold: the lock of each event's run (of its task where there is no run), so that the sequence drawn
-- here orders the events of one run as they are committed.
--   p_t          the caller's one clock reading
--   p_run_ids    NULL for an event that belongs to no run
--   p_bodies     the type's own member: {"output":…} | {"failure":…} | {"operation":…} | {}
-- The trace context is the one the run was submitted with.
CREATE OR REPLACE FUNCTION @schema@.emit(p_t timestamptz, p_run_ids uuid[], p_tenants text[], p_tasks text[],
    p_types text[], p_epochs bigint[], p_revisions bigint[], p_bodies jsonb[]) RETURNS void
LANGUAGE plpgsql VOLATILE AS $$
BEGIN
    IF cardinality(p_types) > 0 THEN
        PERFORM @schema@.emit_events(p_t, ARRAY(
            SELECT ROW(p_run_ids[n], p_tenants[n], p_tasks[n], p_types[n], p_epochs[n], p_revisions[n], p_bodies[n])::@schema@.new_event
            FROM generate_series(1, cardinality(p_types)) n), strpos(array_to_string(p_types, ''), 'publish/') > 0);
    END IF;
END $$;

-- emit_events: emit() for rows. p_publishes: some of them may be messages for a topic of their own.
-- p_traced: some of their runs may have a trace context.
CREATE OR REPLACE FUNCTION @schema@.emit_events(t timestamptz, p_events @schema@.new_event[], p_publishes boolean DEFAULT false,
    p_traced boolean DEFAULT true)
RETURNS void LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    -- The transaction needs its ID before a sequence number is drawn: the relay uses it to tell which events may still arrive.
    v_xid      xid8 := pg_current_xact_id();
BEGIN
    INSERT INTO @schema@.outbox_events (seq, event_id, shard, tenant_id, task_id, run_id, type, epoch, revision,
                                        timeline, at, body, traceparent, tracestate)
    SELECT nextval('@schema@.outbox_seq'), gen_random_uuid(),
           coalesce((SELECT @schema@.shards_of_events(p_events, c.shards) FROM @schema@.control c
                     WHERE c.shards > 1 OR p_publishes
                        OR EXISTS (SELECT FROM @schema@.relay_routes r WHERE r.selector IS NOT NULL))[e.ordinality], 0),
           e.tenant_id, e.task_id, e.run_id, e.type, coalesce(e.epoch, 0), coalesce(e.revision, 0),
           (SELECT @schema@.timeline_of(c.failover_mode, c.timeline) FROM @schema@.control c), t, coalesce(e.body, '{}'), d.traceparent, d.tracestate
    FROM unnest(p_events) WITH ORDINALITY e
    LEFT JOIN LATERAL (SELECT x.traceparent, x.tracestate FROM @schema@.run_data x WHERE p_traced AND x.run_id = e.run_id OFFSET 0) d ON true
    WHERE CASE WHEN e.epoch >= @schema@.failover_epochs() THEN NOT @schema@.was_published(e.run_id, e.type, e.body) ELSE true END
      AND (e.type <> 'run.started' OR NOT (SELECT c.omits_started FROM @schema@.control c))
    ORDER BY e.ordinality;
END $$;

-- emit_event: emit_events() for one event of a run that no failover has touched. Returns true.
-- The caller has written a row, so its transaction has an ID.
CREATE OR REPLACE FUNCTION @schema@.emit_event(t timestamptz, c @schema@.control, p_run_id uuid, p_tenant text,
    p_task text, p_type text, p_epoch bigint, p_revision bigint, p_body jsonb) RETURNS boolean
LANGUAGE plpgsql VOLATILE AS $$
BEGIN
    INSERT INTO @schema@.outbox_events (seq, event_id, shard, tenant_id, task_id, run_id, type, epoch, revision,
        timeline, at, body, traceparent, tracestate)
    SELECT nextval('@schema@.outbox_seq'), gen_random_uuid(),
        CASE WHEN c.shards > 1 OR EXISTS (SELECT FROM @schema@.relay_routes r WHERE r.selector IS NOT NULL)
             THEN (@schema@.shards_of_events(
                 ARRAY[ROW(p_run_id, p_tenant, p_task, p_type, NULL, NULL, NULL)::@schema@.new_event], c.shards))[1]
             ELSE 0 END,
        p_tenant, p_task, p_run_id, p_type, p_epoch, p_revision,
        @schema@.timeline_of(c.failover_mode, c.timeline), t, p_body, d.traceparent, d.tracestate
    FROM @schema@.run_data d WHERE d.run_id = p_run_id;
    RETURN true;
END $$;

-- shards_of_events: each event's route, or else the shard of its task.
CREATE OR REPLACE FUNCTION @schema@.shards_of_events(p_events @schema@.new_event[], p_shards integer) RETURNS integer[]
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    v_shards integer[];
BEGIN
    SELECT @schema@.routes_of_events(array_agg(e.run_id), array_agg(e.tenant_id), array_agg(e.type)) INTO v_shards FROM unnest(p_events) e
    HAVING bool_or(starts_with(e.type, 'publish/')) OR EXISTS (SELECT FROM @schema@.relay_routes r WHERE r.selector IS NOT NULL);
    FOR n IN 1 .. cardinality(p_events) LOOP
        v_shards[n] := coalesce(v_shards[n], @schema@.shard_of(p_events[n].tenant_id, p_events[n].task_id, p_shards));
    END LOOP;
    RETURN v_shards;
END $$;
