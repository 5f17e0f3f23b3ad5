-- The claim durations of the last hour, which decide the wait after an asynchronous failover.
CREATE TABLE @schema@.claim_durations (
    used_at timestamptz NOT NULL,
    ttl_ms  bigint NOT NULL,
    PRIMARY KEY (used_at, ttl_ms)
);

CREATE TABLE @schema@.failover_watch (
    the_one  boolean PRIMARY KEY DEFAULT true CHECK (the_one),
    open_at  timestamptz, -- when a pod with failover.auto_open last saw the gate open
    auditor  text,        -- the pod that was last told to audit
    audit_at timestamptz
);
INSERT INTO @schema@.failover_watch DEFAULT VALUES;

-- The timeline and claim duration that lost_claims_until was computed for.
ALTER TABLE @schema@.control
    ADD COLUMN foreign_timeline bigint,
    ADD COLUMN lost_claim_ms    bigint;
