-- What the event that answers a submission repeats of its record; see event_details.sql.
ALTER TABLE @schema@.run_data ADD COLUMN reply jsonb;

-- For the replay of a dead letter: the Kafka timestamp of the original record.
ALTER TABLE @schema@.requests ADD COLUMN first_sent_ms bigint;

CREATE TABLE @schema@.group_members (
    member_id text PRIMARY KEY,
    seen_at   timestamptz NOT NULL
);
