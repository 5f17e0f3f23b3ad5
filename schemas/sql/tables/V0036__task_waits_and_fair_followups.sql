-- cancel, signal and retry gain a parameter, and workflow_problems a column.
DROP FUNCTION IF EXISTS @iface@.cancel, @iface@.signal, @iface@.retry, @iface@.workflow_problems, @schema@.lock_controls;

ALTER TABLE @schema@.schedules ADD COLUMN missed_firings bigint NOT NULL DEFAULT 0; -- dropped by missed = latest or skip

-- Every new follow-up has a tenant. Each tenant has one queue of child starts, and one of other follow-ups.
CREATE INDEX followups_queue_idx ON @schema@.followups ((coalesce(tenant_id, '') || (kind = 'start_child')::integer::text), due_at, id);

ALTER TABLE @schema@.followups
    DROP CONSTRAINT followups_kind_check,
    ADD CONSTRAINT followups_kind_check
        CHECK (kind IN ('start_child', 'settle_child', 'cancel_child', 'admit_key', 'encrypt_input')) NOT VALID;
