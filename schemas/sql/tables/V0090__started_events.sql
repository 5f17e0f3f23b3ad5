-- Set by `migrate` from results.started.
ALTER TABLE @schema@.control ADD COLUMN omits_started boolean NOT NULL DEFAULT false;
