-- Repairs of runs that wait after an error, and where and when such runs are tried again.

ALTER TABLE @schema@.agent_runs
    ADD COLUMN ended_by      text,        -- retry, skip, split or successor if it was waiting after an error; no_undo for such a cancel
    ADD COLUMN failing_since timestamptz; -- the first error of the runs that gave way to it

ALTER TABLE @schema@.flow_runs ADD COLUMN split_from uuid[]; -- split batches that have seen its input; it now gets a batch of its own

ALTER TABLE @schema@.schedules ADD COLUMN skipped_for uuid; -- last_run_id when a firing was last skipped

ALTER TABLE @schema@.worker_leases ADD COLUMN failed_on text; -- the pod of its last error, if another one can take the run

ALTER TABLE @schema@.pod_reports
    ADD COLUMN failing       text[], -- the handlers that fail on all of its workers
    ADD COLUMN failing_until timestamptz;

ALTER TABLE @schema@.failing_work
    ADD COLUMN places      jsonb,       -- errors by worker and pod
    ADD COLUMN failed_at   timestamptz, -- the last error
    ADD COLUMN error_group text,        -- NULL unless a probe may end its backoff
    ADD COLUMN keep_until  timestamptz, -- the end of a backoff that one of its steps has chosen
    ADD COLUMN probes      integer;     -- how often its backoff was ended early

CREATE TABLE @schema@.failing_handlers (
    handler     text PRIMARY KEY,
    probed_at   timestamptz NOT NULL,
    followed_at timestamptz NOT NULL,
    last_group  text
);

CREATE TABLE @schema@.failing_probes (
    run_id      uuid PRIMARY KEY,
    handler     text NOT NULL,
    error_group text NOT NULL,
    at          timestamptz NOT NULL,
    passed_at   timestamptz
);
CREATE INDEX failing_probes_handler_idx ON @schema@.failing_probes (handler, at);
