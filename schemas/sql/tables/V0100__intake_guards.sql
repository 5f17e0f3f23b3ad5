-- ingest.max_due no longer limits the tasks topic.
ALTER TABLE @schema@.control DROP COLUMN shares_max_due;

-- Records that Kafka removed before a pod read them.
CREATE TABLE @schema@.expired_records (
    topic        text        NOT NULL,
    partition    integer     NOT NULL,
    first_offset bigint      NOT NULL,
    records      bigint      NOT NULL,
    found_at     timestamptz NOT NULL,
    PRIMARY KEY (topic, partition, first_offset)
);

-- The topics of sources; see declare_sources().
CREATE TABLE @schema@.source_topics (
    topic       text PRIMARY KEY,
    declared_at timestamptz NOT NULL DEFAULT now(), -- when a pod first had a source of it
    was_read    boolean NOT NULL DEFAULT false      -- on an earlier cluster, whose intake_positions are gone
);

-- The offsets that pods commit to Kafka carry this ID. The first pod sets it, so that the copies of an unused
-- database get different ones.
ALTER TABLE @schema@.recovery ADD COLUMN installation_id uuid;
