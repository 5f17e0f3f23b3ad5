-- is_overdue: whether the run has a signal wait and a deadline that has passed. Only such a run depends on intake.
CREATE OR REPLACE FUNCTION @schema@.is_overdue(p_open jsonb, p_signals text, p_until timestamptz, t timestamptz) RETURNS boolean
LANGUAGE sql STABLE
RETURN (p_signals IS NOT NULL AND p_until <= t)
       OR (p_open IS NOT NULL AND p_open @? '$[*].signal'
           AND jsonb_path_exists(p_open, '$[*] ? (@.until <= $t)', jsonb_build_object('t', extract(epoch FROM t) * 1000)));
