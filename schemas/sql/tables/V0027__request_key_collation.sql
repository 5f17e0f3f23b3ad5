-- Request keys share a long prefix, which a linguistic collation such as en_US compares slowly. Their order has no meaning.
-- The change rebuilds the primary key under an exclusive lock, so an installation that already has requests is left as it is.
DO $$
BEGIN
    IF NOT EXISTS (SELECT FROM @schema@.requests) THEN
        ALTER TABLE @schema@.requests ALTER COLUMN request_key TYPE text COLLATE "C";
    END IF;
EXCEPTION WHEN feature_not_supported THEN
    NULL; -- a user's view depends on the column
END $$;
