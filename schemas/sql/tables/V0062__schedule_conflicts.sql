-- Why another handler's declaration of this name is refused, and when the report of its pod ends.
ALTER TABLE @schema@.declared_schedules DROP COLUMN traits, ADD COLUMN conflict text, ADD COLUMN conflict_until timestamptz;

DROP FUNCTION IF EXISTS @schema@.schedule_traits, @schema@.is_renamed, @schema@.follow_rename;
