-- The fan-out of a stored event to the runs that were already waiting. Internal, for followups_apply().

-- is_awaited: whether a wait that started before the event has not been offered it yet.
CREATE OR REPLACE FUNCTION @schema@.is_awaited(e @schema@.keyed_events) RETURNS boolean
LANGUAGE plpgsql VOLATILE AS $$
BEGIN
    PERFORM FROM @schema@.event_waits w WHERE w.tenant_id = e.tenant_id AND w.name = e.name AND w.seq < e.seq ORDER BY w.seq LIMIT 1;
    RETURN FOUND;
END $$;

-- deliver_events: serves up to 500 waits and about 8 MB. Follow-ups with waits left go to the back of the queue.
-- Locks: runs (SKIP LOCKED), signals; ready, timers.
CREATE OR REPLACE FUNCTION @schema@.deliver_events(p_ids bigint[], OUT o_done bigint[], OUT o_runs uuid[])
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    v_seqs  bigint[] := ARRAY(SELECT f.subject::bigint FROM @schema@.followups f WHERE f.id = ANY (p_ids) ORDER BY f.id);
    v_limit integer;
    v_left  text[];
    t       timestamptz;
    h       record;
BEGIN
    SELECT least(500, 1 + 8 * 1024 * 1024 / max(coalesce(pg_column_size(e.payload), 1) + coalesce(pg_column_size(e.signal_record), 0))) INTO v_limit
    FROM @schema@.keyed_events e WHERE e.seq = ANY (v_seqs);
    SELECT array_agg(x.run_id) AS run_ids, array_agg(x.name) COLLATE "default" AS names, array_agg(x.seq) AS seqs INTO h
    FROM (SELECT k.run_id, e.name, e.seq FROM unnest(v_seqs) AS u(seq)
          CROSS JOIN LATERAL (SELECT * FROM @schema@.keyed_events y WHERE y.seq = u.seq OFFSET 0) e
          CROSS JOIN LATERAL (SELECT w.run_id FROM @schema@.event_waits w
                              WHERE w.tenant_id = e.tenant_id AND w.name = e.name AND w.seq < e.seq ORDER BY w.seq OFFSET 0) k
          CROSS JOIN LATERAL (SELECT FROM @schema@.agent_runs r WHERE r.run_id = k.run_id FOR NO KEY UPDATE SKIP LOCKED) l
          LIMIT v_limit) x;
    t := clock_timestamp();
    o_runs := @schema@.wake_runs(@schema@.match_events(t, h.run_ids, h.names), t);
    -- A wait that remains cannot take this event, and must not keep the follow-up alive.
    FOR n IN 1 .. coalesce(cardinality(h.run_ids), 0) LOOP
        UPDATE @schema@.event_waits w SET seq = h.seqs[n]
        WHERE w.run_id = h.run_ids[n] AND (w.name = h.names[n] AND w.seq < h.seqs[n]) IS TRUE; -- only the primary key applies
    END LOOP;

    v_left := ARRAY(SELECT e.seq::text FROM @schema@.keyed_events e WHERE e.seq = ANY (v_seqs) AND @schema@.is_awaited(e)
                    ORDER BY e.seq = ANY (h.seqs), e.seq);
    IF h.run_ids IS NULL THEN -- every remaining run is locked: back off
        o_done := ARRAY(SELECT f.id FROM @schema@.followups f WHERE f.id = ANY (p_ids) AND f.subject <> ALL (v_left));
    ELSE
        o_done := p_ids;
        INSERT INTO @schema@.followups (kind, subject, tenant_id)
        SELECT 'deliver_event', u.seq, (SELECT e.tenant_id FROM @schema@.keyed_events e WHERE e.seq = u.seq::bigint)
        FROM unnest(v_left) AS u(seq);
    END IF;
END $$;
