-- same_value(a, b) → boolean                                                 internal, @schema@
-- Whether two values are the same, NULLs too. All that SQL knows of a sealed one ({"$sealed": "v1.KEY.MARK.DATA",
-- "place": …}) is its mark: a keyed digest of place and value, the same when the same value is sealed again with that key.
CREATE OR REPLACE FUNCTION @schema@.same_value(a jsonb, b jsonb) RETURNS boolean
LANGUAGE sql IMMUTABLE
RETURN CASE WHEN a ? '$sealed' AND b ? '$sealed'
            THEN split_part(a ->> '$sealed', '.', 1) = split_part(b ->> '$sealed', '.', 1)
             AND split_part(a ->> '$sealed', '.', 2) = split_part(b ->> '$sealed', '.', 2)
             AND split_part(a ->> '$sealed', '.', 3) = split_part(b ->> '$sealed', '.', 3)
             AND a ->> 'place' = b ->> 'place'
            ELSE a IS NOT DISTINCT FROM b END;
