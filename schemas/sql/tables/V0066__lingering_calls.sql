-- Attempts of tool functions that are still executing after their timeout. Their pod renews the rows.
CREATE TABLE @schema@.lingering_calls (
    operation_id text NOT NULL,
    attempt      integer NOT NULL,
    expires_at   timestamptz NOT NULL,
    PRIMARY KEY (operation_id, attempt)
) WITH (fillfactor = 50);
