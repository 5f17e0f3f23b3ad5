-- Orders events and waits. Values are drawn under the lock of the name, so they must not be cached.
CREATE SEQUENCE @schema@.keyed_event_seq CACHE 1;

-- Events that runs wait for by key, and completions that have not reached their operation yet.
CREATE TABLE @schema@.keyed_events (
    seq         bigint PRIMARY KEY,
    tenant_id   text NOT NULL,
    name        text COLLATE "C" NOT NULL, -- keyed_name()
    signal_id   text NOT NULL,             -- of the signals that it becomes; the payload is encrypted for it
    payload     jsonb,
    verdict     text CHECK (verdict IN ('succeeded', 'failed_final')), -- of a completion
    source      text,
    received_at timestamptz NOT NULL,
    expires_at  timestamptz NOT NULL
);
CREATE INDEX keyed_events_name_idx ON @schema@.keyed_events (tenant_id, name, seq);
CREATE INDEX keyed_events_expiry_idx ON @schema@.keyed_events (expires_at, seq);

-- An event with a row here has reached a run. Not unique, so that concurrent deliveries never wait for each other.
CREATE TABLE @schema@.event_claims (seq bigint NOT NULL);
CREATE INDEX event_claims_seq_idx ON @schema@.event_claims (seq);

-- Written only under the run's lock. Events with a higher seq than the wait's have yet to be offered to it.
CREATE TABLE @schema@.event_waits (
    run_id    uuid NOT NULL,
    name      text COLLATE "C" NOT NULL,
    tenant_id text NOT NULL,
    seq       bigint NOT NULL,
    PRIMARY KEY (run_id, name)
) WITH (autovacuum_vacuum_scale_factor = 0.02);
CREATE INDEX event_waits_name_idx ON @schema@.event_waits (tenant_id, name, seq);

CREATE TABLE @schema@.unclaimed_events (
    expired_at  timestamptz NOT NULL,
    seq         bigint NOT NULL,
    tenant_id   text NOT NULL,
    name        text COLLATE "C" NOT NULL,
    signal_id   text NOT NULL,
    source      text,
    received_at timestamptz NOT NULL,
    PRIMARY KEY (expired_at, seq)
);

-- The remote IDs of accepted operations. An index on tool_operations would lock that table while it is built.
CREATE TABLE @schema@.remote_ids (
    operation_id text NOT NULL,
    remote_id    text COLLATE "C" NOT NULL,
    tenant_id    text NOT NULL,
    tool_name    text NOT NULL,
    PRIMARY KEY (operation_id, remote_id)
);
CREATE INDEX remote_ids_lookup_idx ON @schema@.remote_ids (tenant_id, tool_name, remote_id);
INSERT INTO @schema@.remote_ids (operation_id, remote_id, tenant_id, tool_name)
SELECT o.operation_id, o.remote_id, r.tenant_id, o.tool_name
FROM (SELECT * FROM @schema@.tool_operations WHERE status = 'unknown'
      UNION ALL
      SELECT * FROM @schema@.tool_operations WHERE status = 'dispatching' AND tool_name <> 'holdfast.task') o
JOIN @schema@.agent_runs r ON r.run_id = o.run_id
WHERE length(o.remote_id) <= 200;

ALTER TABLE @schema@.followups DROP CONSTRAINT followups_kind_check,
    ADD CONSTRAINT followups_kind_check
    CHECK (kind IN ('start_child', 'settle_child', 'cancel_child', 'admit_key', 'encrypt_input', 'deliver_event',
                    'complete_operation')) NOT VALID;

-- These gain a parameter.
DROP FUNCTION IF EXISTS @iface@.signal, @iface@.cancel, @iface@.commit_step;
