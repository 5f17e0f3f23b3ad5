-- The position and findings of a wide rollback. See rollback/rollback_plans.sql.
-- It replaces the plan columns of rollbacks. The ledger holds all progress, so an open rollback is planned again.
ALTER TABLE @schema@.rollbacks ADD COLUMN followup_id bigint; -- NULL until it has been advanced once

CREATE TABLE @schema@.rollback_plans (
    run_id        uuid    PRIMARY KEY,
    root          uuid    NOT NULL, -- the run's chain
    basis         text    NOT NULL, -- rollback_basis() when the plan was begun
    revision      bigint  NOT NULL, -- the run's at that time
    stage         text    NOT NULL CHECK (stage IN ('clear', 'survey', 'order', 'wait', 'undo', 'close')),
    waiting       boolean NOT NULL, -- its last step could not go on
    waits_for     text,             -- the operation at which that step stopped, if any
    ended_at      timestamptz,

    position      integer NOT NULL, -- the current row of planned_chains
    last_run      uuid,             -- with the next two, the last operation read there; NULL: the chain is next
    last_step     text,
    last_version  integer,
    last_effect   bytea,            -- the last row of planned_effects that this stage has dealt with

    chains        integer NOT NULL,
    operations    integer NOT NULL,
    earlier_links integer NOT NULL,
    tools         text[]  NOT NULL, -- those that the family's effects name for a rollback
    has_undos     boolean NOT NULL,
    unsettled     boolean NOT NULL, -- something has to be waited for, so the findings are provisional
    partial       boolean NOT NULL, -- the family has, or can get, calls that were not read
    has_guards    boolean NOT NULL  -- an undo may be subject to cleanup_doubt()
);

CREATE TABLE @schema@.planned_chains (
    run_id     uuid    NOT NULL,
    position   integer NOT NULL,
    chain      uuid    NOT NULL,
    started_by text,  -- the parent's operation
    failures   jsonb, -- for each run, when its first failed call was created
    PRIMARY KEY (run_id, position)
);
CREATE INDEX planned_chains_chain_idx ON @schema@.planned_chains (chain);

CREATE TABLE @schema@.planned_effects (
    key          bytea       PRIMARY KEY, -- a hash of run_id, the tool and the external key
    run_id       uuid        NOT NULL,
    began_at     timestamptz NOT NULL,
    settled_at   timestamptz NOT NULL,
    operation_id text        NOT NULL,
    call_id      text        NOT NULL, -- rollback_call()
    state        text        NOT NULL, -- rollback_state(), or omitted
    decided      boolean     NOT NULL, -- the state rests on a verdict, which an operator can change
    unconfirmed  boolean     NOT NULL
) WITH (fillfactor = 80);
CREATE INDEX planned_effects_order_idx ON @schema@.planned_effects (run_id, began_at, settled_at, operation_id)
    WHERE began_at IS NOT NULL;

CREATE TABLE @schema@.planned_cleanups (
    run_id  uuid        NOT NULL,
    tool    text        NOT NULL,
    kind    text        NOT NULL, -- see plan_cleanups() and plan_chain()
    at      timestamptz NOT NULL,
    subject text        NOT NULL, -- an operation, or else a run
    PRIMARY KEY (run_id, tool, kind, at, subject)
);

-- See common/old_snapshots.sql.
CREATE TABLE @schema@.horizon_notes (
    xid       bigint      PRIMARY KEY, -- the next transaction ID at that time
    at        timestamptz NOT NULL,
    dead_rows bigint      NOT NULL     -- dead_rows_made()
);

-- Like `failing`, for the tools of workers.
ALTER TABLE @schema@.pod_reports ADD COLUMN failing_tools text[], ADD COLUMN failing_tools_until timestamptz;

-- See children/stopping_children.sql.
ALTER TABLE @schema@.child_runs
    ADD COLUMN stopped boolean, ADD COLUMN awaits_hook boolean, ADD COLUMN undo_tools text[];

-- The position and findings of the walk through an ended run's family. See flow/ending_walk.sql.
CREATE TYPE @schema@.walk_frame AS (
    run_id         uuid,
    path           text,    -- the names of the child calls that lead to the run
    above          uuid[],  -- the runs that made those calls
    awaited        boolean, -- its unfinished work holds the key
    counted        boolean, -- its effects are recorded
    step_id        text,    -- with the next, its last operation that was read; NULL: none
    effect_version integer
);
ALTER TABLE @schema@.flow_endings
    ADD COLUMN unvisited @schema@.walk_frame[],      -- NULL: the walk has not begun
    ADD COLUMN journals  @schema@.walk_frame[],      -- the runs of the last page whose steps a pod has to report
    ADD COLUMN passed    bigint NOT NULL DEFAULT 0,  -- how many such runs earlier pages had
    ADD COLUMN effects   text[];
