-- Budgets of tools (approval/budgets.sql), and key_concurrency of handlers.

-- A budget shares the row of the approval rule, so a tool that has neither costs one lookup.
ALTER TABLE @schema@.approval_rules
    ADD COLUMN required      boolean NOT NULL DEFAULT true, -- every call needs approval
    ADD COLUMN budget        bigint,                        -- NULL: none
    ADD COLUMN budget_of     text,                          -- NULL: each call counts one
    ADD COLUMN budget_key_by text,                          -- NULL: one account for each tenant
    ADD COLUMN budget_period interval;

ALTER TABLE @schema@.pending_approvals ADD COLUMN budget_reason text; -- NULL: it waits for another reason

-- The lock of an account protects its charges.
CREATE TABLE @schema@.budget_accounts (
    account   uuid        PRIMARY KEY, -- a digest of the tenant, tool and key
    tool_name text        NOT NULL,
    tenant_id text        NOT NULL,
    used      numeric     NOT NULL,    -- the sum of its charges
    check_at  timestamptz NOT NULL     -- when the sweep next looks for charges that no longer count
);
CREATE INDEX budget_accounts_check_idx ON @schema@.budget_accounts (check_at);

-- No foreign key: a charge outlives a purged operation.
CREATE TABLE @schema@.budget_charges (
    external_key  text    NOT NULL,
    account       uuid    NOT NULL,
    operation_ids text[]  NOT NULL, -- several if a retry has sent the same key
    amount        numeric NOT NULL,
    settled_at    timestamptz,      -- NULL until all are seen to be settled; -infinity if none has acted
    PRIMARY KEY (external_key, account)
);
CREATE INDEX budget_charges_account_idx ON @schema@.budget_charges (account, settled_at);

ALTER TABLE @schema@.flow_policies
    ADD COLUMN key_concurrency      integer, -- the limit in force; NULL: none
    ADD COLUMN declared_concurrency integer; -- replaces it at settles_at
