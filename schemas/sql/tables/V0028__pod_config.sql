-- The settings and sources that a pod reports. NULL for pods of 0.2.0.
ALTER TABLE @schema@.pod_reports ADD COLUMN config jsonb;
