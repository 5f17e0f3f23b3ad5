-- None of these indexes covers a column that a plain run updates, so its updates stay HOT.
-- A plan cached on empty tables may scan any index that it can use. These omit run_id, and num_nulls() is a predicate that
-- only the operator queries state, so the protocol's lookups by run cannot use them.
CREATE INDEX IF NOT EXISTS agent_runs_created_idx ON @schema@.agent_runs (created_at);
CREATE INDEX IF NOT EXISTS agent_runs_waiting_idx ON @schema@.agent_runs (wait_mode) WHERE num_nulls(wait_mode) = 0;
CREATE INDEX IF NOT EXISTS run_history_ended_idx ON @schema@.run_history (kind, at)
    WHERE kind IN ('succeeded', 'failed', 'cancelled');
CREATE INDEX IF NOT EXISTS requests_task_idx ON @schema@.requests (task_id) WHERE outcome <> 'created'; -- see requests_of_task()

-- Progress of the search for stranded runs, which covers one slice of agent_runs per call.
ALTER TABLE @schema@.gauges ADD COLUMN checked_up_to uuid, ADD COLUMN stranded_so_far bigint NOT NULL DEFAULT 0;

CREATE TABLE @schema@.pod_reports (
    pod        text PRIMARY KEY,
    version    text NOT NULL,
    slots      jsonb NOT NULL, -- handler name to slots
    started_at timestamptz NOT NULL,
    seen_at    timestamptz NOT NULL,
    expires_at timestamptz NOT NULL
) WITH (fillfactor = 50);

-- One row per five seconds, kept for a day. Charts read these instead of the runs.
CREATE TABLE @schema@.activity (
    at        timestamptz PRIMARY KEY,
    submitted integer NOT NULL,
    succeeded integer NOT NULL,
    failed    integer NOT NULL,
    cancelled integer NOT NULL,
    ready     integer NOT NULL,
    running   integer NOT NULL,
    p50_ms    double precision,
    p95_ms    double precision
);

CREATE TABLE @schema@.operator_actions (
    action_id uuid PRIMARY KEY,
    at        timestamptz NOT NULL DEFAULT clock_timestamp(),
    by_whom   text NOT NULL,
    login     text NOT NULL DEFAULT session_user,
    action    text NOT NULL,
    target    jsonb NOT NULL,
    reason    text,
    outcome   text
);
CREATE INDEX operator_actions_at_idx ON @schema@.operator_actions (at, action_id);
CREATE INDEX operator_actions_replay_idx ON @schema@.operator_actions ((target ->> 'id')) WHERE action = 'replayDeadLetter';
