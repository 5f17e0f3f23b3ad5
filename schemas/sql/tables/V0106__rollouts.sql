-- Ramps and pins of builds.

-- Each build of each service, with all the names that its workers have declared.
CREATE TABLE @schema@.builds (
    service    text        NOT NULL,
    build      text        NOT NULL,
    handlers   text[]      NOT NULL DEFAULT '{}',
    tools      text[]      NOT NULL DEFAULT '{}',
    started_at timestamptz, -- NULL while only a ramp names it
    percent    integer     CHECK (percent BETWEEN 0 AND 100), -- NULL: it has no ramp
    set_at     timestamptz,
    set_by     text,
    PRIMARY KEY (service, build)
);
CREATE UNIQUE INDEX builds_ramp_idx ON @schema@.builds (service) WHERE percent > 0;
CREATE INDEX builds_build_idx ON @schema@.builds (build);

-- The names whose work depends on the build that asks for it. Every frequent function reads this row anyway.
ALTER TABLE @schema@.control ADD COLUMN routed_handlers text[], ADD COLUMN routed_tools text[];

-- program: the row is that of a handler without an SDK. The column service has only the names of connected services.
ALTER TABLE @schema@.pod_builds
    ADD COLUMN rollout_service text,
    ADD COLUMN pinned text[],
    ADD COLUMN program boolean NOT NULL DEFAULT false;

-- See functions/model/lanes.sql.
ALTER TABLE @schema@.agent_runs ADD COLUMN lane text COLLATE "C";
ALTER TABLE @schema@.ready ADD COLUMN lane text COLLATE "C" NOT NULL DEFAULT '';
ALTER TABLE @schema@.tool_operations ADD COLUMN lane text COLLATE "C" NOT NULL DEFAULT '';
ALTER TYPE @schema@.fenced_run ADD ATTRIBUTE lane text;

-- The open runs that are in a lane. An index of agent_runs would have to include the status, and prevent HOT updates.
CREATE TABLE @schema@.bound_runs (
    run_id  uuid PRIMARY KEY,
    handler text NOT NULL,
    lane    text COLLATE "C" NOT NULL
) WITH (autovacuum_vacuum_scale_factor = 0, autovacuum_vacuum_threshold = 5000);
CREATE INDEX bound_runs_lane_idx ON @schema@.bound_runs (handler, lane);

-- pinned: no other build ends the wait. last_build: the build that executed the run before others refused it.
ALTER TABLE @schema@.build_waits ADD COLUMN pinned boolean, ADD COLUMN last_build text;
