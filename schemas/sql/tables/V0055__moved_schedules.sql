-- A deploy at moved_at changed the expression of a declared schedule, and moved its next firing to moved_to.
ALTER TABLE @schema@.schedules ADD COLUMN moved_at timestamptz, ADD COLUMN moved_to timestamptz;
