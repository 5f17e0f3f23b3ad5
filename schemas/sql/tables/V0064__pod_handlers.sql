-- Each pod's options for the failures of a handler. The registry has only the latest declaration, which alternates during a deploy.
CREATE TABLE @schema@.pod_handlers (
    handler text NOT NULL,
    pod     text NOT NULL,
    options jsonb NOT NULL,
    seen_at timestamptz NOT NULL,
    PRIMARY KEY (handler, pod)
) WITH (fillfactor = 50);

DROP FUNCTION IF EXISTS @schema@.queue_failure_hooks, @schema@.start_declared_rollbacks;
