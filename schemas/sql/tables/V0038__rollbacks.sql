-- The rollback of a retry chain, under the chain's last run. When it ends, each child that had an effect undone gets a row too.
CREATE TABLE @schema@.rollbacks (
    run_id       uuid        PRIMARY KEY,
    requested_by text, -- NULL: the handler's rollback_on option, or a parent's rollback
    reason       text,
    started_at   timestamptz NOT NULL,
    advanced_at  timestamptz NOT NULL, -- when it last chose an effect; a long wait is polled less often
    ended_at     timestamptz
);

-- The new constraint admits every existing row.
ALTER TABLE @schema@.followups DROP CONSTRAINT followups_kind_check,
    ADD CONSTRAINT followups_kind_check
        CHECK (kind IN ('start_child', 'settle_child', 'cancel_child', 'admit_key', 'encrypt_input', 'deliver_event',
                        'complete_operation', 'rollback')) NOT VALID;

-- retry gains a parameter.
DROP FUNCTION IF EXISTS @iface@.retry;
