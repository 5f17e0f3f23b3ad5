-- Pods and SDKs limit a value to 16 MiB of JSON. These limits count stored bytes: the journal's escaping can double a value,
-- and jsonb can be six times as large. A limit that an operator has lowered stays.
ALTER TABLE @schema@.control ALTER COLUMN max_body_bytes SET DEFAULT 41943040, ALTER COLUMN max_output_bytes SET DEFAULT 104857600;
UPDATE @schema@.control
   SET max_body_bytes = greatest(max_body_bytes, CASE WHEN max_body_bytes >= 900000 THEN 41943040 END),
       max_output_bytes = greatest(max_output_bytes, CASE WHEN max_output_bytes >= 16777216 THEN 104857600 END);

-- The input and payload of a record that is too large for Kafka. The record itself still goes through Kafka, and names its row.
CREATE TABLE @schema@.uploads (
    upload_id  uuid        PRIMARY KEY,
    tenant_id  text        NOT NULL,
    task_id    text        NOT NULL,
    content    jsonb,                -- {input, payload}; NULL once the record has been applied
    expires_at timestamptz NOT NULL
);
CREATE INDEX uploads_task_idx ON @schema@.uploads (tenant_id, task_id);
CREATE INDEX uploads_expiry_idx ON @schema@.uploads (expires_at);
ALTER TABLE @schema@.uploads ALTER COLUMN content SET STORAGE EXTERNAL;

-- The default method, pglz, is slow to find out that an image or a ciphertext does not compress. No row is rewritten.
DO $$
BEGIN
    ALTER TABLE @schema@.run_data ALTER input SET COMPRESSION lz4, ALTER output SET COMPRESSION lz4;
    ALTER TABLE @schema@.run_journal ALTER entries SET COMPRESSION lz4;
    ALTER TABLE @schema@.tool_operations ALTER request_body SET COMPRESSION lz4, ALTER result SET COMPRESSION lz4;
    ALTER TABLE @schema@.signals ALTER payload SET COMPRESSION lz4, ALTER start_input SET COMPRESSION lz4;
    ALTER TABLE @schema@.outbox_events ALTER body SET COMPRESSION lz4;
EXCEPTION WHEN feature_not_supported THEN
    RAISE NOTICE 'this server was built without lz4, so large values are slower to store';
END $$;
