-- note_claim_duration(p_ttl_ms): records that claims of this length are in use. Empty claims record it too, so a standby
-- normally has the row before the first claim. Writes once in ten minutes. Locks: claim_durations (SKIP LOCKED).
CREATE OR REPLACE FUNCTION @schema@.note_claim_duration(p_ttl_ms bigint) RETURNS void
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    t timestamptz := clock_timestamp();
BEGIN
    IF current_setting('transaction_read_only') = 'on'
       OR EXISTS (SELECT FROM @schema@.claim_durations d WHERE d.ttl_ms >= p_ttl_ms AND d.used_at > t - interval '10 minutes') THEN
        RETURN;
    END IF;
    INSERT INTO @schema@.claim_durations (used_at, ttl_ms) VALUES (t, p_ttl_ms) ON CONFLICT DO NOTHING;
    DELETE FROM @schema@.claim_durations d
     WHERE (d.used_at, d.ttl_ms) IN (SELECT o.used_at, o.ttl_ms FROM @schema@.claim_durations o
                                      WHERE o.used_at < t - interval '1 hour' FOR UPDATE SKIP LOCKED);
END $$;

-- longest_claim_ms() → how long a claim that was lost in a failover can last. A backup says nothing about the durations used
-- since it was taken, so a restore gets the limit, as does an installation without a record.
CREATE OR REPLACE FUNCTION @schema@.longest_claim_ms() RETURNS bigint
LANGUAGE plpgsql VOLATILE AS $$
BEGIN
    RETURN (SELECT CASE WHEN c.set_back OR c.system_identifier <> s.system_identifier THEN c.max_claim_ttl_ms
                        ELSE least(c.max_claim_ttl_ms, (SELECT max(d.ttl_ms) FROM @schema@.claim_durations d)) END
              FROM @schema@.control c, pg_control_system() s);
END $$;
