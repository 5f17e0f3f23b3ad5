-- What identifies the declaration in force when its handler is renamed; see schedule_traits().
ALTER TABLE @schema@.declared_schedules ADD COLUMN traits jsonb;
