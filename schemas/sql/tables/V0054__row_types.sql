-- The rows that submit(), commit_step() and record_result() pass to their internal functions. No table stores them.

CREATE TYPE @schema@.new_event AS (run_id uuid, tenant_id text, task_id text, type text, epoch bigint, revision bigint, body jsonb);

-- An item of commit_step() with the state of its run, from commit_fence().
CREATE TYPE @schema@.fenced_run AS (
    run_id       uuid,
    outcome      text,    -- NULL: the write passes the fence and has not been applied yet
    revision     bigint,  -- before the write; for a repeated write, the one that it produced
    epoch        bigint,
    owner        text,
    holds        boolean, -- the caller's lease is valid
    tenant_id    text,
    task_id      text,
    priority     integer,
    first_run_id uuid,
    is_retry     boolean,
    below_retry  boolean,
    last_attempt boolean, -- another failure ends the run
    may_stay     boolean,
    paused       boolean,
    listens      boolean, -- it waits for keyed events
    short        boolean  -- a success needs no row in run_events
);

CREATE TYPE @schema@.intent AS (
    ord            integer, -- its position among the intents of the batch
    item           integer,
    operation_id   text,
    step           text,
    version        integer,
    tool           text,
    digest         text,
    body_bytes     integer, -- the request stays in its array, because rows are copied
    capability     text,
    declaration    jsonb,
    external_key   text,
    after_settled  boolean,
    compensates    text,
    claim_ms       bigint,
    -- Set by decide_intent().
    problem        jsonb,
    registered     boolean, -- an earlier commit stored the same intent
    needs_approval boolean,
    replaces       text[],  -- unsent lower versions of the step, which it cancels
    after          text,    -- the unsettled lower version that it waits for
    adopted        text     -- the operation of an earlier run that had the same effect
);

-- See live_states().
CREATE TYPE @schema@.live_state AS (
    revision bigint, tenant_id text, woke_reason text, may_stay boolean, history_deferred boolean, operations jsonb, signals jsonb);

-- An item of record_result(), without the result itself, which can be large.
CREATE TYPE @schema@.call_result AS (
    item integer, operation_id text, owner text, revision bigint, attempt integer, digest text, verdict text, for_key boolean,
    remote_id text, evidence jsonb);

-- The fields that decide the outcome of an item of submit().
CREATE TYPE @schema@.submission AS (
    tenant_id text, task_id text, key text, own_key boolean, digest text, source text, requested_by text, reason text,
    handler text, run_id uuid, dedup boolean, cancel_previous boolean, allow_unsettled boolean, problem jsonb);

DROP FUNCTION IF EXISTS @schema@.commit_fence, @schema@.commit_intents, @schema@.intent_problem, @schema@.claim_intents,
    @schema@.register_intents, @schema@.open_operation_problems, @schema@.commit_endings, @schema@.emit_step_events,
    @schema@.live_state, @schema@.check_group, @schema@.check_lessee, @schema@.record_lock;
