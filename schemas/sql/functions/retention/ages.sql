-- How long the policy keeps a run. Internal.

-- keep_interval: NULL means forever, which is longer than any age that age_ms() accepts.
CREATE OR REPLACE FUNCTION @schema@.keep_interval(p_ms bigint) RETURNS interval
LANGUAGE sql IMMUTABLE
RETURN coalesce(p_ms * interval '1 millisecond', interval '4000 years');

-- rule_age: the age in the most specific rule, or NULL if none applies. A handler's rule takes precedence over a status's.
CREATE OR REPLACE FUNCTION @schema@.rule_age(p_handler text, p_status text) RETURNS interval
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN (SELECT @schema@.keep_interval(u.keep_ms) FROM @schema@.retention_rules u
            WHERE u.handler IN (p_handler, '') AND u.status IN (p_status, '') ORDER BY u.handler = '', u.status = '' LIMIT 1);
END $$;

-- run_age: for an open run, the shortest age that its outcome can give it.
CREATE OR REPLACE FUNCTION @schema@.run_age(p_handler text, p_status text) RETURNS interval
LANGUAGE plpgsql STABLE AS $$
BEGIN
    IF p_status IN ('pending', 'running') THEN
        RETURN (SELECT min(@schema@.run_age(p_handler, s)) FROM unnest('{succeeded,failed,cancelled}'::text[]) s);
    END IF;
    RETURN coalesce(@schema@.rule_age(p_handler, p_status), (SELECT @schema@.keep_interval(c.run_keep_ms) FROM @schema@.control c));
END $$;

-- chain_expiry: the earliest time at which a retry chain can be old enough. NULL if it does not exist.
CREATE OR REPLACE FUNCTION @schema@.chain_expiry(p_chain uuid, t timestamptz) RETURNS timestamptz
LANGUAGE plpgsql STABLE AS $$
DECLARE
    v_last uuid := @schema@.last_of_chain(p_chain);
BEGIN
    RETURN (SELECT CASE WHEN r.status IN ('pending', 'running') THEN t ELSE r.updated_at END + @schema@.run_age(r.handler, r.status)
            FROM @schema@.agent_runs r WHERE r.run_id = v_last);
END $$;

CREATE OR REPLACE FUNCTION @schema@.policy_ages() RETURNS SETOF interval
LANGUAGE sql STABLE AS $$
    SELECT @schema@.keep_interval(a.ms)
    FROM (SELECT c.run_keep_ms FROM @schema@.control c UNION SELECT u.keep_ms FROM @schema@.retention_rules u) a(ms) WHERE a.ms IS NOT NULL
$$;
