-- What the event that answers a submission repeats of its record; see event_details.sql.
ALTER TABLE @schema@.run_data ADD COLUMN reply jsonb;
