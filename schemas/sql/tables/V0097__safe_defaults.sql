-- The default policy of a schedule, `wait`, keeps a firing due while the previous run is active.
ALTER TABLE @schema@.schedules
    DROP CONSTRAINT schedules_overlap_check,
    ADD CONSTRAINT schedules_overlap_check CHECK (overlap IN ('allow', 'skip', 'queue', 'wait')) NOT VALID,
    ADD COLUMN held_until timestamptz; -- when such a firing is next examined
