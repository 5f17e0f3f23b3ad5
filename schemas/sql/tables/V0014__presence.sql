-- Pods whose death PostgreSQL can detect (functions/presence.sql). Unlogged on purpose: crash recovery and promotion close
-- every connection, and they also empty this table, so they do not look like the death of every pod.
CREATE UNLOGGED TABLE @schema@.pod_presence (
    process_id    text        PRIMARY KEY, -- process_of() of every owner that the pod uses
    pod           text        NOT NULL,
    grace_ms      bigint      NOT NULL,
    server_start  timestamptz NOT NULL,    -- a clean restart keeps the rows; this invalidates them
    missing_since timestamptz              -- when another pod first found the connection closed
);
