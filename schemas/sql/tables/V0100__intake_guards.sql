-- ingest.max_due no longer limits the tasks topic.
ALTER TABLE @schema@.control DROP COLUMN shares_max_due;
