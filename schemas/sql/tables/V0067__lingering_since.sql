-- When an attempt was first reported, so that its worker can be replaced if it never returns.
ALTER TABLE @schema@.lingering_calls ADD COLUMN since timestamptz NOT NULL DEFAULT now();
