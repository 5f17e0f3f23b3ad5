-- Acquisitions of a run after its first, for the console's timeline. Nothing is decided from these rows.
CREATE TABLE @schema@.run_epochs (
    run_id            uuid        NOT NULL,
    epoch             bigint      NOT NULL,
    at                timestamptz NOT NULL,
    previous_ended_at timestamptz NOT NULL, -- when the previous lease was released or expired
    ready_at          timestamptz,          -- its position in the queue, which may precede previous_ended_at
    slot              smallint    NOT NULL, -- epoch modulo 100: a long run overwrites its oldest rows
    pod               text        NOT NULL,
    cause             text,                 -- taken_over, retry or a woke_reason; NULL after a plain release
    PRIMARY KEY (run_id, slot)
);

-- Places the named steps of a durable function on the timeline.
ALTER TABLE @schema@.run_journal ADD COLUMN at timestamptz NOT NULL DEFAULT statement_timestamp();
