-- When the database was upgraded to release 0.11.0, or NULL if it was installed later. Records and runs from before
-- that time keep the rules under which they were written.
ALTER TABLE @schema@.control ADD COLUMN once_since timestamptz;
UPDATE @schema@.control SET once_since = clock_timestamp();
