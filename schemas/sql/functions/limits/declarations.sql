-- The limits that running pods declare. The registry has only the latest declaration, which alternates during a
-- rollout. Internal.

CREATE OR REPLACE FUNCTION @schema@.running_limits(p_kind text, p_name text) RETURNS SETOF @schema@.limit_declarations
LANGUAGE sql STABLE AS $$
    SELECT * FROM @schema@.limit_declarations d
    WHERE d.kind = p_kind AND d.name = p_name AND @schema@.is_running(d.pod, d.seen_at)
$$;

-- keep_declared_limits: stores a pod's limits, and applies those of all running pods to the names that it registers.
-- The caller has locked these names in the registry.
CREATE OR REPLACE FUNCTION @schema@.keep_declared_limits(t timestamptz, p_pod text, p_kinds text[], p_names text[],
    p_declarations jsonb[]) RETURNS void
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    x record;
BEGIN
    FOR x IN SELECT u.kind, u.name,
                    CASE WHEN u.kind = 'tool' AND @schema@.declares_budget(u.declared) THEN u.declared - 'result_schema'
                         WHEN u.declared -> 'flow' ? 'key_concurrency' THEN u.declared -> 'flow' END AS options
             FROM unnest(p_kinds, p_names, p_declarations) AS u(kind, name, declared)
             ORDER BY u.kind, u.name
    LOOP
        DELETE FROM @schema@.limit_declarations d
        WHERE d.kind = x.kind AND d.name = x.name
          AND (d.seen_at < t - interval '1 hour' OR (d.pod = p_pod AND x.options IS NULL));
        INSERT INTO @schema@.limit_declarations AS d (kind, name, pod, options, since, seen_at)
        SELECT x.kind, x.name, p_pod, x.options, t, t WHERE x.options IS NOT NULL
        ON CONFLICT (kind, name, pod) DO UPDATE
        SET options = excluded.options, seen_at = t,
            since = CASE WHEN d.options = excluded.options THEN d.since ELSE t END;
        CONTINUE WHEN NOT EXISTS (SELECT FROM @schema@.running_limits(x.kind, x.name));
        IF x.kind = 'tool' THEN
            PERFORM @schema@.choose_budgets(x.name, NULL);
        ELSE
            PERFORM @schema@.choose_key_concurrency(x.name);
        END IF;
    END LOOP;
END $$;

-- declarer_name: the build or pod behind a declaration, for an operator.
CREATE OR REPLACE FUNCTION @schema@.declarer_name(p_pod text, p_kind text, p_name text) RETURNS text
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN coalesce(
        (SELECT 'build ' || b.build FROM @schema@.pod_builds b
         WHERE b.process_id = @schema@.process_of(p_pod) ORDER BY b.since DESC LIMIT 1),
        (SELECT 'build ' || b.build FROM @schema@.pod_builds b
         WHERE b.pod = p_pod AND NOT b.program
           AND p_name = ANY (CASE p_kind WHEN 'tool' THEN b.tools ELSE b.handlers END)
         ORDER BY b.since DESC LIMIT 1),
        'pod ' || @schema@.pod_of(p_pod || '/'));
END $$;
