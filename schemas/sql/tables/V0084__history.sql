-- Retention by handler and outcome, a queue for the purge, and an index of labels.

CREATE TABLE @schema@.retention_rules (
    handler text NOT NULL, -- empty: every handler
    status  text NOT NULL CHECK (status IN ('', 'succeeded', 'failed', 'cancelled')),
    keep_ms bigint CHECK (keep_ms > 0), -- NULL: forever
    PRIMARY KEY (handler, status)
);

CREATE TABLE @schema@.purge_scans (
    age        interval PRIMARY KEY,
    policy     bigint NOT NULL, -- a hash; a scan starts over when it changes
    at         timestamptz NOT NULL DEFAULT '-infinity',
    run_id     uuid NOT NULL DEFAULT '00000000-0000-0000-0000-000000000000',
    settled_at timestamptz -- history_marks.settled_at when this pass began; NULL between passes
);

CREATE TABLE @schema@.purge_queue (
    run_id uuid PRIMARY KEY, -- the first run of a retry chain
    due_at timestamptz NOT NULL,
    tries  integer NOT NULL DEFAULT 0
) WITH (autovacuum_vacuum_scale_factor = 0.01, autovacuum_vacuum_threshold = 5000, vacuum_index_cleanup = on);
CREATE INDEX purge_queue_due_idx ON @schema@.purge_queue (due_at);

CREATE TABLE @schema@.history_marks (
    the_one         boolean PRIMARY KEY DEFAULT true CHECK (the_one),
    settled_at      timestamptz NOT NULL DEFAULT '-infinity', -- every row with an earlier time is committed
    next_at         timestamptz NOT NULL DEFAULT '-infinity', -- becomes settled_at once all transactions up to next_xid have ended
    next_xid        xid8 NOT NULL DEFAULT '0',
    resets          integer NOT NULL DEFAULT 0,
    requests_from   timestamptz NOT NULL DEFAULT '-infinity', -- no stored request is older
    forgotten_until timestamptz NOT NULL DEFAULT '-infinity', -- the request of a record up to this time may have been pruned
    labels_from     timestamptz NOT NULL DEFAULT '-infinity'  -- earlier runs are not in run_labels
);
-- Only an upgrade finds the control row. What was pruned is unknown, and request_keep_ms may have been raised from 30 days.
INSERT INTO @schema@.history_marks (settled_at, next_at, forgotten_until, labels_from)
SELECT now(), now(), now() - least(c.request_keep_ms, 2592000000) * interval '1 millisecond', clock_timestamp() FROM @schema@.control c;

CREATE TABLE @schema@.run_labels (
    run_id     uuid NOT NULL,
    created_at timestamptz NOT NULL,
    label      text COLLATE "C" NOT NULL, -- KEY, and KEY=VALUE
    PRIMARY KEY (run_id, label)
);
CREATE INDEX run_labels_search_idx ON @schema@.run_labels (label, created_at) WHERE created_at IS NOT NULL;

ALTER TABLE @schema@.purged_runs SET (autovacuum_vacuum_scale_factor = 0.02);
