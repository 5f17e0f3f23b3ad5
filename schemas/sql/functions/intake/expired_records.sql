-- Records that Kafka removed before a pod read them. They are a finding for three days, which spans a weekend.
-- Internal.

-- note_expired_records: stores the `lost` of intake_report(). Several pods can find the same gap.
-- Locks: expired_records.
CREATE OR REPLACE FUNCTION @schema@.note_expired_records(t timestamptz, p_lost jsonb) RETURNS void
LANGUAGE plpgsql VOLATILE AS $$
BEGIN
    DELETE FROM @schema@.expired_records gap WHERE gap.found_at < t - interval '3 days';
    INSERT INTO @schema@.expired_records AS gap (topic, partition, first_offset, records, found_at)
    SELECT lost.topic, lost.partition, lost."offset", max(lost.count), t
    FROM jsonb_to_recordset(p_lost) AS lost(topic text, partition integer, "offset" bigint, count bigint)
    GROUP BY 1, 2, 3 ORDER BY 1, 2, 3
    ON CONFLICT (topic, partition, first_offset) DO UPDATE SET records = greatest(gap.records, excluded.records);
END $$;

-- recently_expired_records: returns [{topic, count, since}].
CREATE OR REPLACE FUNCTION @schema@.recently_expired_records() RETURNS jsonb
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN to_jsonb(ARRAY(
        SELECT jsonb_build_object('topic', gap.topic, 'count', sum(gap.records), 'since', min(gap.found_at))
        FROM @schema@.expired_records gap WHERE gap.found_at >= now() - interval '3 days'
        GROUP BY gap.topic ORDER BY gap.topic));
END $$;
