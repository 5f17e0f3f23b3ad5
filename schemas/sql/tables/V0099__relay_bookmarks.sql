-- Where the next start of a shard may begin to read its topic; see relay_bookmark().
ALTER TABLE @schema@.relay_positions
    ADD COLUMN bookmark         jsonb,
    ADD COLUMN bookmark_cluster text,
    ADD COLUMN bookmarked_at    timestamptz;
