-- The names of the handler that owns a schedule name, oldest first. The rows of one schedule name have the same value, or none yet.
ALTER TABLE @schema@.declared_schedules ADD COLUMN owners text[];

UPDATE @schema@.declared_schedules d SET owners = ARRAY[s.handler]
FROM @schema@.schedules s WHERE s.name = d.name AND s.declared_until IS NOT NULL;

DROP FUNCTION IF EXISTS @schema@.note_name_conflict;
