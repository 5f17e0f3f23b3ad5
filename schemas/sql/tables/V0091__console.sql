-- Figures over time for each handler and tool (functions/rollups).

CREATE TABLE @schema@.rollups (
    kind            text        NOT NULL, -- handler or tool
    tenant_id       text        NOT NULL, -- '' for the sum of all tenants
    name            text        NOT NULL,
    seconds         integer     NOT NULL, -- 60 or 3600
    at              timestamptz NOT NULL,
    part            integer     NOT NULL, -- 0, except under an old snapshot; readers add up the parts
    expires_at      timestamptz NOT NULL,
    submitted       bigint      NOT NULL,
    succeeded       bigint      NOT NULL,
    failed          bigint      NOT NULL,
    cancelled       bigint      NOT NULL,
    failed_attempts bigint      NOT NULL,
    queue_times     numeric     NOT NULL, -- both are histograms; see rollups/histograms.sql
    durations       numeric     NOT NULL,
    PRIMARY KEY (kind, tenant_id, name, seconds, at, part)
) WITH (fillfactor = 85);
CREATE INDEX rollups_expires_idx ON @schema@.rollups (expires_at);

CREATE TABLE @schema@.rollup_cursor (
    only_row    boolean     PRIMARY KEY DEFAULT true CHECK (only_row),
    since       timestamptz NOT NULL, -- nothing earlier was counted
    evidence_id bigint      NOT NULL  -- the last that was counted
);

CREATE TABLE @schema@.deploys (
    kind  text        NOT NULL,
    name  text        NOT NULL,
    at    timestamptz NOT NULL,
    build text        NOT NULL,
    PRIMARY KEY (kind, name, at)
);

-- Both are stored with a row that is written anyway.
ALTER TABLE @schema@.agent_runs ADD COLUMN due_at timestamptz;
ALTER TABLE @schema@.failing_work ADD COLUMN recent_errors timestamptz[]; -- the times of a run's last failed attempts

-- The open runs that wait after an error, for the console's chart.
ALTER TABLE @schema@.activity ADD COLUMN failing integer;
