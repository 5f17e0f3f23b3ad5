-- What the services of connected workers declare, and code that outlives its lease.

-- Maps an epoch to the time until which its code counts as executing, or to null once it has stopped.
ALTER TABLE @schema@.worker_leases ADD COLUMN lingering jsonb;
-- Attempts in a row that were lost with their worker.
ALTER TABLE @schema@.tool_operations ADD COLUMN crashes integer;
-- [{kind, name, setting}]: the handlers and tools to which the pod's settings refer, and which a worker must declare.
ALTER TABLE @schema@.pod_reports ADD COLUMN expects jsonb;

-- When workers could last report their code. Empty until a pod accepts connected workers.
CREATE TABLE @schema@.availability (
    the_one boolean PRIMARY KEY DEFAULT true CHECK (the_one),
    seen_at timestamptz NOT NULL, -- a pod's last report with an open gate
    gap     interval NOT NULL,    -- a longer time without one is an outage
    wait    interval NOT NULL,    -- the time that workers get after it
    down_at timestamptz,          -- the last outage
    up_at   timestamptz
);

-- Each set of names that a connected build of a service has declared.
CREATE TABLE @schema@.service_declarations (
    id         uuid PRIMARY KEY,     -- a hash of the service and the names
    service    text NOT NULL,        -- or the NAME of [worker.NAME], unless `named`
    named      boolean NOT NULL,
    handlers   text[] NOT NULL,
    tools      text[] NOT NULL,
    owns       boolean NOT NULL,     -- other services are refused these names even while no worker is connected
    expires_at timestamptz NOT NULL, -- of its last report
    replaced   boolean NOT NULL      -- it has no worker, and another build of the service has had one since
);
CREATE INDEX service_declarations_current_idx ON @schema@.service_declarations (service) WHERE NOT replaced;

-- The latest move of each name. Both services may declare it, so either deploy can be rolled back.
CREATE TABLE @schema@.service_moves (
    name     text PRIMARY KEY,
    services text[] NOT NULL
);
