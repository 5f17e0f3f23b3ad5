-- Set for a schedule that a handler declares. Later times wait until a pod with the declaration extends it.
ALTER TABLE @schema@.schedules ADD COLUMN declared_until timestamptz;

-- The declaration in force for each such schedule. The row outlives the schedule, so that a rollback can restore its state.
CREATE TABLE @schema@.declared_schedules (
    tenant_id text NOT NULL,
    name      text NOT NULL, -- also the handler's
    digest    text,          -- of the declaration; NULL if none is in force
    holders   jsonb NOT NULL DEFAULT '{}', -- the processes that have it, each with the end of its report
    ends_at   timestamptz,   -- its times up to this one fire before another declaration takes over
    error     text,          -- why the declaration was not applied
    previous  jsonb,         -- {at, cron, time_zone, next_at, paused} of a schedule that was removed
    PRIMARY KEY (tenant_id, name)
);
