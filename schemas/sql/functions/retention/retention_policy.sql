-- The policy is stored in the database, so that one misconfigured pod cannot delete runs early.

-- age_ms: parses an age such as 30d. The unit is required, because a wrong guess would delete data. Internal.
CREATE OR REPLACE FUNCTION @schema@.age_ms(p_age text) RETURNS bigint
LANGUAGE plpgsql IMMUTABLE STRICT AS $$
BEGIN
    IF p_age !~ '^[0-9]{1,6}[smhd]$' THEN
        RAISE EXCEPTION 'invalid age "%": use up to six digits and s, m, h or d, such as 30d', p_age USING ERRCODE = '22023';
    END IF;
    RETURN left(p_age, -1)::bigint * 1000 * CASE right(p_age, 1) WHEN 's' THEN 1 WHEN 'm' THEN 60 WHEN 'h' THEN 3600 ELSE 86400 END;
END $$;

-- age_text: the inverse of age_ms(). Internal.
CREATE OR REPLACE FUNCTION @schema@.age_text(p_ms bigint) RETURNS text
LANGUAGE sql IMMUTABLE
RETURN (SELECT (p_ms / u.ms)::text || u.name
          FROM (VALUES (86400000, 'd'), (3600000, 'h'), (60000, 'm'), (1000, 's'), (1, 'ms')) AS u(ms, name)
         WHERE p_ms % u.ms = 0 ORDER BY u.ms DESC LIMIT 1);

-- retention_policy(p_query) → document                                  interface; worker, operator, viewer
--
-- Returns {keep, keep_ms, dedup, dedup_ms}. keep is null if retention is off. Errors: 25001. Locks: none.
CREATE OR REPLACE FUNCTION @iface@.retention_policy(p_query jsonb DEFAULT '{}')
RETURNS TABLE (document jsonb)
LANGUAGE plpgsql VOLATILE SECURITY DEFINER
SET search_path = pg_catalog, @schema@, pg_temp
SET lock_timeout = '5s'
AS $$
BEGIN
    PERFORM @schema@.read_committed('retention_policy');
    RETURN QUERY SELECT jsonb_build_object('keep', @schema@.age_text(c.run_keep_ms), 'keep_ms', c.run_keep_ms,
                                           'dedup', @schema@.age_text(c.request_keep_ms), 'dedup_ms', c.request_keep_ms)
                   FROM @schema@.control c;
END $$;

-- retention_set(p_query) → document                                     interface; operator
--
-- Sets {keep} to an age or "off", and returns the policy. Errors: 22023, 25001, 55P03. Locks: control.
CREATE OR REPLACE FUNCTION @iface@.retention_set(p_query jsonb)
RETURNS TABLE (document jsonb)
LANGUAGE plpgsql VOLATILE SECURITY DEFINER
SET search_path = pg_catalog, @schema@, pg_temp
SET lock_timeout = '5s'
AS $$
DECLARE
    v_keep_ms bigint;
BEGIN
    PERFORM @schema@.read_committed('retention_set');
    v_keep_ms := @schema@.age_ms(nullif(coalesce(p_query ->> 'keep', ''), 'off'));
    IF v_keep_ms = 0 THEN
        RAISE EXCEPTION 'the age must be positive; use "off" to keep runs forever' USING ERRCODE = '22023';
    END IF;
    UPDATE @schema@.control SET run_keep_ms = v_keep_ms;
    RETURN QUERY SELECT * FROM @iface@.retention_policy();
END $$;

-- retention_sweep(p_cursor) → runs, next_cursor, more                   interface; worker
--
-- Applies the policy to one batch. Start a pass with NULL and continue with next_cursor while `more` is true.
-- Does nothing while the gate is closed. Errors and locks: as purge_apply.
CREATE OR REPLACE FUNCTION @iface@.retention_sweep(p_cursor text)
RETURNS TABLE (runs integer, next_cursor text, more boolean)
LANGUAGE plpgsql VOLATILE SECURITY DEFINER
SET search_path = pg_catalog, @schema@, pg_temp
SET lock_timeout = '500ms'
SET timezone = 'UTC'
@plan_purge@
AS $$
DECLARE
    v_limit constant integer := 1000;
    t        timestamptz := clock_timestamp();
    v_before timestamptz;
    v_logs   timestamptz;
    v_chains uuid[];
BEGIN
    PERFORM @schema@.read_committed('retention_sweep');
    SELECT 0, false, t - c.run_keep_ms * interval '1 millisecond' INTO runs, more, v_before FROM @schema@.control c;
    IF NOT @schema@.gate_open() THEN
        RETURN NEXT;
        RETURN;
    END IF;
    IF v_before IS NOT NULL THEN
        SELECT b.o_chains, b.o_cursor INTO v_chains, next_cursor FROM @schema@.purge_candidates(v_before, p_cursor) b;
        -- Filtering first avoids locking chains that are in use.
        v_chains := ARRAY(SELECT b.chain FROM @schema@.chain_blockers(v_chains, v_before) b WHERE b.blocker IS NULL);
        IF v_chains <> '{}' THEN
            runs := @schema@.purge_chains(v_chains, v_before, NULL);
        END IF;
        v_logs := least(v_before, t - interval '1 year');
        DELETE FROM @schema@.operator_actions a WHERE a.action_id = ANY (ARRAY(
            SELECT x.action_id FROM @schema@.operator_actions x WHERE x.at < v_logs LIMIT v_limit FOR UPDATE SKIP LOCKED));
        DELETE FROM @schema@.gate_log g WHERE g.at < v_logs AND g.log_id < (SELECT max(x.log_id) - v_limit FROM @schema@.gate_log x);
    END IF;
    more := @schema@.prune_tombstones(t, v_limit);
    more := more OR next_cursor IS NOT NULL;
    RETURN NEXT;
END $$;
