-- Limits that hold during rollouts, overrides by operators, and actual costs. See functions/limits.

-- The budgets and key_concurrency that each pod or connected build declares.
CREATE TABLE @schema@.limit_declarations (
    kind    text        NOT NULL, -- tool or handler
    name    text        NOT NULL,
    pod     text        NOT NULL, -- as register() receives it
    options jsonb       NOT NULL,
    since   timestamptz NOT NULL, -- when the pod first declared these options
    seen_at timestamptz NOT NULL,
    PRIMARY KEY (kind, name, pod)
) WITH (fillfactor = 50);

CREATE TABLE @schema@.limit_overrides (
    kind      text        NOT NULL CHECK (kind IN ('total_budget', 'key_budget', 'key_concurrency')),
    name      text        NOT NULL, -- of the tool or handler
    tenant_id text        NOT NULL, -- '': all tenants
    key       text        NOT NULL, -- limit_key() as text; '': all keys
    id        uuid        NOT NULL UNIQUE DEFAULT gen_random_uuid(),
    value     bigint      NOT NULL CHECK (value >= 0),
    until     timestamptz NOT NULL, -- infinity: until it is removed
    set_at    timestamptz NOT NULL,
    set_by    text        NOT NULL,
    reason    text        NOT NULL,
    queue     uuid,                 -- for a handler's key, its row of flow_keys at set_at
    apply_at  timestamptz,          -- for a handler, when flow_apply() has to examine the affected keys
    PRIMARY KEY (kind, name, tenant_id, key)
);
CREATE INDEX limit_overrides_apply_idx ON @schema@.limit_overrides (apply_at) WHERE apply_at IS NOT NULL;
CREATE INDEX limit_overrides_list_idx ON @schema@.limit_overrides (set_at);

-- `budget` is the budget of each key if budget_key_by is set, and otherwise the total.
ALTER TABLE @schema@.approval_rules
    ADD COLUMN total_budget     bigint,  -- the total of a tool that also has a budget for each key
    ADD COLUMN was_per_key      boolean, -- such a tool had only the latter before
    ADD COLUMN budget_default   text,
    ADD COLUMN budget_of_result text,
    ADD COLUMN total_pod        text,    -- the pods whose declarations apply
    ADD COLUMN key_pod          text,
    -- The sweep's position among the calls that were queued before the rule. A NULL priority means that it is done.
    ADD COLUMN review_priority  integer DEFAULT 2147483647,
    ADD COLUMN review_tenant    text,
    ADD COLUMN review_at        timestamptz;

ALTER TABLE @schema@.budget_accounts ADD COLUMN per_key boolean; -- NULL: not used since this migration

-- From now on, budget_charges.settled_at is infinity while the open calls of a charge have this mark, and NULL only
-- until review_account() has looked at them.
ALTER TABLE @schema@.tool_operations ADD COLUMN charged boolean;

-- Charged calls that were settled since their account was reviewed. A settlement only inserts here, so it never waits
-- for an account.
CREATE TABLE @schema@.budget_settlements (
    account      uuid    NOT NULL,
    succeeded    boolean NOT NULL,
    operation_id text    NOT NULL,
    external_key text    NOT NULL,
    PRIMARY KEY (account, succeeded, operation_id)
) WITH (autovacuum_vacuum_scale_factor = 0.0, autovacuum_vacuum_threshold = 5000);

-- A call while charge_budgets() decides it.
CREATE TYPE @schema@.budget_call AS (
    operation_id text,
    external_key text,
    tool_name    text,
    tenant_id    text,
    is_open      boolean,
    amount       numeric, -- NULL: unknown
    lacks_key    boolean,
    accounts     uuid[]   -- of the total and of the key; NULL where there is none
);

-- The position of flow_apply() among the runs that were ready before the handler had a key_concurrency.
ALTER TABLE @schema@.flow_policies
    ADD COLUMN concurrency_pod text,    -- the pod whose declaration applies
    ADD COLUMN adopt_priority  integer, -- NULL: it is done
    ADD COLUMN adopt_tenant    text,
    ADD COLUMN adopt_since     timestamptz,
    ADD COLUMN adopt_run_id    uuid;

ALTER TABLE @schema@.flow_runs ADD COLUMN adopted boolean;  -- it was accepted before the limit, and may have no key
ALTER TABLE @schema@.flow_keys ADD COLUMN limit_key uuid;   -- identifies its override

-- The last result of count_operations(), while many calls wait.
ALTER TABLE @schema@.wait_counts ADD COLUMN operations_at timestamptz, ADD COLUMN operations jsonb;
