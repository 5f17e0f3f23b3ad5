-- What the findings of `holdfast status` and the pages of handlers and tools need to know of the past.

-- The main causes of errors in each period of `rollups`. The text of an error stays with its run.
CREATE TABLE @schema@.rollup_causes (
    kind       text        NOT NULL, -- the first six columns are as in rollups
    tenant_id  text        NOT NULL,
    name       text        NOT NULL,
    seconds    integer     NOT NULL,
    at         timestamptz NOT NULL,
    part       integer     NOT NULL,
    digest     text        NOT NULL, -- '' if the pod did not give one
    errors     bigint      NOT NULL,
    sample     text        NOT NULL, -- a run ID, or for a tool an evidence ID
    expires_at timestamptz NOT NULL,
    PRIMARY KEY (kind, tenant_id, name, seconds, at, part, digest)
) WITH (fillfactor = 85);
CREATE INDEX rollup_causes_expires_idx ON @schema@.rollup_causes (expires_at);

-- A histogram of the time from a record's timestamp to the creation of its run.
ALTER TABLE @schema@.rollups ADD COLUMN kafka_times numeric;

-- In every third sample, the lengths of the queues that are not empty; see admin/queue_facts.sql.
ALTER TABLE @schema@.activity ADD COLUMN queues jsonb;

-- The digest of a run's last error. Unlike error_group, it is set whether or not a probe may end the backoff.
ALTER TABLE @schema@.failing_work ADD COLUMN cause text;

-- Maps each tool to its max_in_flight on that pod.
ALTER TABLE @schema@.pod_reports ADD COLUMN tool_slots jsonb;
