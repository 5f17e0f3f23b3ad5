-- How far the pods have read the topics that carry signals and events, and when Kafka received a record.

-- intake_grace: a timeout does not wait for records that reached Kafka this shortly before its deadline. It exceeds the
-- interval of the reports, so that healthy intake delays nothing.
CREATE OR REPLACE FUNCTION @schema@.intake_grace() RETURNS interval
LANGUAGE sql IMMUTABLE
RETURN interval '5 s';

-- sent_time: when Kafka received the record; NULL if no pod reports on its topic. The record's timestamp may be an event time
-- or come from a wrong clock, so it is confined to the interval in which the partition's end passed the record's offset.
CREATE OR REPLACE FUNCTION @schema@.sent_time(p_source text, t timestamptz) RETURNS timestamptz
LANGUAGE plpgsql STABLE AS $$
DECLARE
    v_offset  bigint;
    v_stamp   numeric;
    v_absent  timestamptz;
    v_present timestamptz;
BEGIN
    IF @schema@.partition_of(p_source) IS NULL THEN
        RETURN NULL;
    END IF;
    v_offset := split_part(p_source, '/', 3);
    v_stamp := split_part(p_source, '/', 4);
    SELECT greatest(k.read_until, m.absent), m.present INTO v_absent, v_present
    FROM @schema@.intake_topics k
    CROSS JOIN LATERAL (SELECT max(u.at) FILTER (WHERE u.end_offset <= v_offset) AS absent,
                               min(u.at) FILTER (WHERE u.end_offset > v_offset) AS present
                        FROM @schema@.intake_partitions p, unnest(p.ends, p.times) AS u(end_offset, at)
                        WHERE p.topic = k.topic AND p.partition = split_part(p_source, '/', 2)::integer) m
    WHERE k.topic = split_part(p_source, '/', 1);
    RETURN CASE WHEN FOUND THEN least(t, greatest(v_absent, least(t, v_present,
        CASE WHEN v_stamp BETWEEN 1 AND 1e14 THEN to_timestamp(v_stamp / 1000) END))) END;
END $$;

-- mark_partition: notes that a partition ended at p_end at the time p_at, and that its records below p_position are stored.
-- Any of the three may be NULL. Marks before the last one that is reached are dropped.
CREATE OR REPLACE FUNCTION @schema@.mark_partition(t timestamptz, p_topic text, p_partition integer, p_end bigint,
    p_at timestamptz, p_position bigint) RETURNS void
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    v_ends  bigint[];
    v_times timestamptz[];
    v_read  timestamptz;
    n       integer;
BEGIN
    SELECT p.ends, p.times, p.read_until INTO v_ends, v_times, v_read FROM @schema@.intake_partitions p
    WHERE p.topic = p_topic AND p.partition = p_partition;
    n := coalesce(cardinality(v_ends), 0);
    IF p_end IS NOT NULL AND p_at > coalesce(v_times[n], '-infinity') THEN
        -- Of equal ends, only the first and the last bound a record's time.
        IF v_ends[n] = p_end AND v_ends[n - 1] = p_end THEN
            n := n - 1;
        END IF;
        v_ends := v_ends[:n] || p_end;
        v_times := v_times[:n] || p_at;
        n := n + 1;
    END IF;
    FOR i IN REVERSE n .. 1 LOOP
        CONTINUE WHEN v_ends[i] > coalesce(p_position, 0);
        v_read := v_times[i];
        v_ends := v_ends[i:];
        v_times := v_times[i:];
        EXIT;
    END LOOP;
    IF cardinality(v_ends) > 100 THEN
        -- Drop the mark whose neighbours are closest, which keeps the others spread over the whole backlog.
        SELECT g INTO n FROM generate_series(2, cardinality(v_ends) - 1) g ORDER BY v_times[g + 1] - v_times[g - 1], g LIMIT 1;
        v_ends := v_ends[:n - 1] || v_ends[n + 1:];
        v_times := v_times[:n - 1] || v_times[n + 1:];
    END IF;
    INSERT INTO @schema@.intake_partitions
    VALUES (p_topic, p_partition, coalesce(v_read, '-infinity'), coalesce(v_ends, '{}'), coalesce(v_times, '{}'), t)
    ON CONFLICT (topic, partition) DO UPDATE
    SET read_until = excluded.read_until, ends = excluded.ends, times = excluded.times, reported_at = t;
END $$;

-- report_topic: one item of intake_report()'s topics. The caller holds the lock of all reports.
CREATE OR REPLACE FUNCTION @schema@.report_topic(t timestamptz, p_item jsonb, p_at timestamptz, p_started timestamptz,
    p_max_delay_ms bigint) RETURNS void
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    v_topic  text := p_item ->> 'topic';
    v_routes text[] := ARRAY(SELECT jsonb_array_elements_text(p_item -> 'routes'));
    v_count  integer := p_item ->> 'count';
    v_read   timestamptz;
    k        @schema@.intake_topics;
BEGIN
    SELECT * INTO k FROM @schema@.intake_topics x WHERE x.topic = v_topic FOR NO KEY UPDATE;
    PERFORM @schema@.mark_partition(t, v_topic, u.partition, u."end", p_at, u.position)
    FROM jsonb_to_recordset(p_item -> 'partitions') AS u(partition integer, "end" bigint, position bigint);
    -- Another pod may already read a partition that this one has not heard of.
    SELECT CASE WHEN v_count = 0 AND count(*) = 0 THEN p_at
                WHEN count(*) FILTER (WHERE p.partition < coalesce(v_count, k.partitions)) = coalesce(v_count, k.partitions)
                    THEN min(p.read_until) END
    INTO v_read FROM @schema@.intake_partitions p
    WHERE p.topic = v_topic AND (p.partition < coalesce(v_count, k.partitions) OR p.reported_at > t - @schema@.intake_grace());
    INSERT INTO @schema@.intake_topics AS x (topic, routes, partitions, read_until, max_delay_ms, checked_at, declared_at, newest_pod)
    VALUES (v_topic, v_routes, v_count, coalesce(v_read, '-infinity'), p_max_delay_ms, t, t, p_started)
    ON CONFLICT (topic) DO UPDATE
    SET routes = CASE WHEN x.routes @> v_routes THEN x.routes ELSE ARRAY(SELECT DISTINCT unnest(x.routes || v_routes)) END,
        partitions = coalesce(v_count, x.partitions), read_until = greatest(x.read_until, v_read),
        waived_until = CASE WHEN x.waived_until = 'infinity' THEN '-infinity' ELSE x.waived_until END,
        behind_ms = CASE WHEN v_read > t - @schema@.intake_grace() THEN 0 ELSE x.behind_ms END,
        max_delay_ms = p_max_delay_ms, declared_at = t, newest_pod = greatest(x.newest_pod, p_started);
END $$;

-- intake_report(p_query) → document                                                                    interface; worker
--
--   topics        every topic from which the pod reads signals or events; absent if it does not read from Kafka
--     topic, routes   see routes_of()
--     count           its number of partitions, 0 if it does not exist; absent if unknown
--     partitions      those assigned to the pod: {partition, end, position}. Every record below position is stored.
--   at_ms         database time, in Unix milliseconds, before the ends and counts were requested
--   uptime_ms, max_delay_ms   of the pod, and its ingest.max_timeout_delay_ms
--   cluster, history, positions   what the pod reads, and [{topic, partition, end, position}] of all its topics
--   lost          [{topic, partition, offset, count}]: records that Kafka removed before they were read
-- A topic that a newer pod lacks, and that no pod has declared for 30 s of its uptime, belongs to a removed source.
-- Returns {forced: [{run_id, topic}]}: up to 1,000 timeouts that fired while their topic was behind, each once.
-- With `history`, it also has {state}: that of intake_state().
-- Errors: 25001, 55P03. Locks: reports (advisory), expired_records, intake_topics, forced_timeouts (SKIP LOCKED).
CREATE OR REPLACE FUNCTION @iface@.intake_report(p_query jsonb)
RETURNS TABLE (document jsonb)
LANGUAGE plpgsql VOLATILE SECURITY DEFINER
SET search_path = pg_catalog, @schema@, pg_temp
SET lock_timeout = '1s'
@plan_batch@
AS $$
DECLARE
    t         timestamptz := clock_timestamp();
    v_started timestamptz := t - (p_query ->> 'uptime_ms')::bigint * interval '1 ms';
    v_at      timestamptz := to_timestamp((p_query ->> 'at_ms')::numeric / 1000);
    v_state   jsonb;
    v_current boolean := true;
BEGIN
    PERFORM @schema@.read_committed('intake_report');
    IF p_query ? 'topics' THEN
        PERFORM pg_advisory_xact_lock(hashtextextended('holdfast intake @schema@', 0));
    END IF;
    IF p_query ? 'history' THEN
        v_state := (SELECT s.document FROM @iface@.intake_state('{}') s);
        v_current := @schema@.report_positions(t, p_query, v_state);
    END IF;
    IF p_query ? 'lost' THEN
        PERFORM @schema@.note_expired_records(t, p_query -> 'lost');
    END IF;
    -- Not earlier, or the gate would look closed in strict mode.
    PERFORM set_config('synchronous_commit', 'off', true); -- a lost report only holds timeouts until the next one
    IF p_query ? 'topics' AND v_current THEN
        PERFORM @schema@.report_topic(t, u.item, CASE WHEN v_at > t THEN t ELSE v_at END, v_started, (p_query ->> 'max_delay_ms')::bigint)
        FROM jsonb_array_elements(p_query -> 'topics') AS u(item);
        UPDATE @schema@.intake_topics k SET waived_until = 'infinity', routes = '{}'
        WHERE greatest(k.declared_at, v_started) < t - interval '30 s' AND k.newest_pod < v_started AND k.routes <> '{}';
    END IF;
    RETURN QUERY
    WITH taken AS (UPDATE @schema@.forced_timeouts f SET reported = true
                   WHERE f.ctid = ANY (ARRAY(SELECT x.ctid FROM @schema@.forced_timeouts x WHERE NOT x.reported
                                             LIMIT 1000 FOR NO KEY UPDATE SKIP LOCKED))
                   RETURNING f.run_id, f.topic)
    SELECT jsonb_strip_nulls(jsonb_build_object('forced', coalesce(jsonb_agg(to_jsonb(k)), '[]'), 'state', v_state)) FROM taken k;
END $$;

-- waive_topics: stops waiting for topics that have been behind for too long.
-- Time in which no pod swept does not count, so that pods can catch up after an outage of any length. Internal, for the sweep.
-- Locks: intake_topics (SKIP LOCKED).
CREATE OR REPLACE FUNCTION @schema@.waive_topics(t timestamptz) RETURNS void
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    k       @schema@.intake_topics;
    v_delay interval;
BEGIN
    FOR k IN SELECT * FROM @schema@.intake_topics x
             WHERE x.read_until < t - @schema@.intake_grace() AND x.checked_at NOT BETWEEN t - interval '1 s' AND t AND x.routes <> '{}'
             FOR NO KEY UPDATE SKIP LOCKED
    LOOP
        v_delay := t - greatest(k.checked_at, k.read_until + @schema@.intake_grace());
        IF v_delay BETWEEN '0' AND '90 s' AND NOT @schema@.history_in_doubt() THEN -- sweep.interval_ms is at most a minute
            k.behind_ms := k.behind_ms + extract(epoch FROM v_delay) * 1000;
        END IF;
        v_delay := k.max_delay_ms * interval '1 ms';
        IF k.behind_ms >= k.max_delay_ms THEN
            k.waived_until := greatest(k.waived_until, t - v_delay);
        END IF;
        UPDATE @schema@.intake_topics x SET behind_ms = k.behind_ms, waived_until = k.waived_until, checked_at = t WHERE x.topic = k.topic;
    END LOOP;
END $$;
