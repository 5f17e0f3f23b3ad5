-- The journal rows that hold only failed attempts, by what has failed. See functions/journal/failed_attempts.sql.
CREATE TABLE @schema@.journal_attempts (
    run_id   uuid   NOT NULL,
    subject  uuid   NOT NULL, -- the digest of an entry's type and name
    revision bigint NOT NULL,
    PRIMARY KEY (run_id, subject, revision)
);
CREATE INDEX journal_attempts_revision_idx ON @schema@.journal_attempts (run_id, revision);
