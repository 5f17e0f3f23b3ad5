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
