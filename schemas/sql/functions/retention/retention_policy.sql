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
-- Returns {keep, keep_ms, dedup, dedup_ms, rules, lag_seconds}. A rule is {handler, status, keep, keep_ms}, and the first one that
-- matches a run applies. keep is null if runs are kept forever. Errors: 25001. Locks: none.
CREATE OR REPLACE FUNCTION @iface@.retention_policy(p_query jsonb DEFAULT '{}')
RETURNS TABLE (document jsonb)
LANGUAGE plpgsql VOLATILE SECURITY DEFINER
SET search_path = pg_catalog, @schema@, pg_temp
SET lock_timeout = '5s'
AS $$
BEGIN
    PERFORM @schema@.read_committed('retention_policy');
    RETURN QUERY SELECT jsonb_build_object('keep', @schema@.age_text(c.run_keep_ms), 'keep_ms', c.run_keep_ms,
                                           'dedup', @schema@.age_text(c.request_keep_ms), 'dedup_ms', c.request_keep_ms,
                                           'lag_seconds', @schema@.purge_lag(), 'rules', ARRAY(
                     SELECT jsonb_build_object('handler', nullif(u.handler, ''), 'status', nullif(u.status, ''),
                                               'keep', @schema@.age_text(u.keep_ms), 'keep_ms', u.keep_ms)
                       FROM @schema@.retention_rules u ORDER BY u.handler = '', u.handler, u.status = '', u.status))
                   FROM @schema@.control c;
END $$;

-- retention_set(p_query) → document                                     interface; operator
--
-- Sets {keep} to an age or "off", and returns the policy. With {handler} or {status} it sets a rule, which "default" removes.
-- Errors: 22023, 25001, 55P03. Locks: control.
CREATE OR REPLACE FUNCTION @iface@.retention_set(p_query jsonb)
RETURNS TABLE (document jsonb)
LANGUAGE plpgsql VOLATILE SECURITY DEFINER
SET search_path = pg_catalog, @schema@, pg_temp
SET lock_timeout = '5s'
AS $$
DECLARE
    v_handler text := coalesce(p_query ->> 'handler', '');
    v_status  text := coalesce(p_query ->> 'status', '');
    v_is_rule boolean := coalesce(p_query ->> 'handler', p_query ->> 'status') IS NOT NULL;
    v_removes boolean := v_is_rule AND p_query @> '{"keep": "default"}';
    v_keep_ms bigint;
    v_problem text;
BEGIN
    PERFORM @schema@.read_committed('retention_set');
    v_keep_ms := CASE WHEN NOT v_removes THEN @schema@.age_ms(nullif(coalesce(p_query ->> 'keep', ''), 'off')) END;
    UPDATE @schema@.control c SET run_keep_ms = CASE WHEN v_is_rule THEN c.run_keep_ms ELSE nullif(v_keep_ms, 0) END;
    DELETE FROM @schema@.retention_rules u WHERE u.handler = v_handler AND u.status = v_status;
    v_problem := CASE
        WHEN v_keep_ms = 0 THEN 'the age must be positive; use "off" to keep runs forever'
        WHEN p_query ->> 'status' NOT IN ('succeeded', 'failed', 'cancelled') THEN 'the status must be succeeded, failed or cancelled'
        -- With a misspelt name, the runs that the rule should keep would be deleted.
        WHEN p_query ->> 'handler' IS NOT NULL AND NOT EXISTS (SELECT FROM @schema@.registry g WHERE g.kind = 'handler' AND g.name = v_handler)
            THEN format('no pod has declared the handler "%s"; check the name, or deploy it first', left(v_handler, 64))
        WHEN v_is_rule AND NOT v_removes AND (SELECT count(*) FROM @schema@.retention_rules) >= 1000 THEN 'a policy may have at most 1000 rules' END;
    IF v_problem IS NOT NULL THEN
        RAISE EXCEPTION '%', v_problem USING ERRCODE = '22023';
    ELSIF v_is_rule AND NOT v_removes THEN
        INSERT INTO @schema@.retention_rules (handler, status, keep_ms) VALUES (v_handler, v_status, v_keep_ms);
    END IF;
    IF (SELECT count(*) FROM @schema@.policy_ages()) > 16 THEN
        RAISE EXCEPTION 'a policy may have at most 16 different ages, because each needs a scan of the runs' USING ERRCODE = '22023';
    END IF;
    RETURN QUERY SELECT * FROM @iface@.retention_policy();
END $$;
