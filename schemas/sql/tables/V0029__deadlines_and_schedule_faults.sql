-- The deadlines of runs, in every state. A row stays until its time or a purge, so ending a run costs nothing more.
CREATE TABLE @schema@.deadlines (
    run_id uuid PRIMARY KEY,
    at     timestamptz NOT NULL
);
CREATE INDEX deadlines_at_idx ON @schema@.deadlines (at);
-- An open run with a deadline is ready, leased or has a timer.
INSERT INTO @schema@.deadlines (run_id, at)
SELECT o.run_id, r.deadline
FROM (SELECT run_id FROM @schema@.ready UNION SELECT run_id FROM @schema@.timers
      UNION SELECT run_id FROM @schema@.worker_leases WHERE owner IS NOT NULL) o
CROSS JOIN LATERAL (SELECT x.deadline FROM @schema@.agent_runs x WHERE x.run_id = o.run_id OFFSET 0) r
WHERE r.deadline IS NOT NULL;

ALTER TABLE @schema@.schedules
    ADD COLUMN skipped bigint NOT NULL DEFAULT 0, -- firings that overlap = skip dropped
    ADD COLUMN error   text;                      -- why the schedule was paused automatically

-- Lets admissions, results and cancellations pass a backlog of child starts.
CREATE INDEX followups_other_idx ON @schema@.followups (due_at, id) WHERE kind <> 'start_child';
