-- advance_history_marks: returns the marks, after moving settled_at forward if it can. Internal; only the sweep calls it.
--
-- A scan by creation time must not store a position beyond settled_at, because an open transaction can still add a row before it.
-- Writers lock a row before they read the clock, so a row dated before this transaction belongs to a lower transaction ID.
-- A clock that was set back, or a restore onto a server with lower IDs, invalidates all positions.
CREATE OR REPLACE FUNCTION @schema@.advance_history_marks() RETURNS @schema@.history_marks
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    m @schema@.history_marks;
BEGIN
    SELECT * INTO m FROM @schema@.history_marks h WHERE h.the_one;
    IF NOT FOUND THEN
        INSERT INTO @schema@.history_marks DEFAULT VALUES RETURNING * INTO m;
    ELSIF clock_timestamp() < m.next_at OR pg_current_xact_id() < m.next_xid THEN
        UPDATE @schema@.history_marks h
        SET settled_at = DEFAULT, next_at = DEFAULT, next_xid = DEFAULT, requests_from = DEFAULT, resets = h.resets + 1
        WHERE h.the_one RETURNING * INTO m;
    ELSIF pg_snapshot_xmin(pg_current_snapshot()) > m.next_xid THEN
        UPDATE @schema@.history_marks h SET settled_at = h.next_at, next_at = now(), next_xid = pg_current_xact_id()
        WHERE h.the_one RETURNING * INTO m;
    END IF;
    RETURN m;
END $$;
