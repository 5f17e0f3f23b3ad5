-- Checks of arguments that several functions of the interface share.

-- bad_controls: which control records lack what they would be recorded under, or say more than is kept (limits.sql; of the
-- record itself control.max_output_bytes).
CREATE OR REPLACE FUNCTION @schema@.bad_controls(p_tenants text[], p_tasks text[], p_keys text[], p_digests text[],
    p_run_ids uuid[], p_sources text[], p_bys text[], p_reasons text[], p_records jsonb[]) RETURNS boolean[]
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN (
    SELECT coalesce(array_agg(NOT coalesce(length(p_tenants[g.n]) BETWEEN 1 AND 64 AND length(p_keys[g.n]) BETWEEN 1 AND 1000
                        AND p_digests[g.n] IS NOT NULL
                        AND coalesce(length(p_tasks[g.n]) BETWEEN 1 AND 200, p_run_ids[g.n] IS NOT NULL), false)
                        OR coalesce(@schema@.too_long('source', p_sources[g.n]), @schema@.too_long('by', p_bys[g.n]),
                                    @schema@.too_long('reason', p_reasons[g.n])) IS NOT NULL
                        OR coalesce(pg_column_size(p_records[g.n]) > c.max_output_bytes, false)
                    ORDER BY g.n), '{}')
    FROM @schema@.control c, generate_series(1, cardinality(p_tenants)) AS g(n));
END $$;

-- call_handler: the built-in handler of call records, whose input is {"tool", "request"}.
CREATE OR REPLACE FUNCTION @schema@.call_handler() RETURNS text
LANGUAGE sql IMMUTABLE AS $$
SELECT 'holdfast.call'
$$;

-- admits_tenant: whether the option `tenants` of a registered declaration lets the tenant use the handler or tool.
CREATE OR REPLACE FUNCTION @schema@.admits_tenant(p_declaration jsonb, p_tenant text) RETURNS boolean
LANGUAGE sql IMMUTABLE AS $$
SELECT coalesce(string_to_array(translate(p_declaration ->> 'tenants', E' \t', ''), ',') && ARRAY[p_tenant, '*'], true)
$$;

-- tenant_refusal: why a tenant may not start a handler.
CREATE OR REPLACE FUNCTION @schema@.tenant_refusal(p_tenant text, p_handler text) RETURNS text
LANGUAGE sql STABLE AS $$
SELECT format('tenant "%s" may not start the handler "%s"; add it to handler.%2$s.tenants', p_tenant, p_handler)
$$;

-- submission_error: why these fields do not make a valid task, or NULL. The rules are those of a task record. Internal.
CREATE OR REPLACE FUNCTION @schema@.submission_error(p_tenant text, p_handler text, p_input jsonb, p_priority integer,
    p_max_attempts integer) RETURNS text
LANGUAGE plpgsql STABLE AS $$
DECLARE
    v_longest integer;
    v_total   bigint;
    v_admits  boolean := (SELECT @schema@.admits_tenant(g.declaration, p_tenant) FROM @schema@.registry g
                          WHERE g.kind = 'handler' AND g.name = p_handler);
BEGIN
    SELECT max(d.n), sum(d.n) FILTER (WHERE d.n > 32) INTO v_longest, v_total
    FROM jsonb_path_query(p_input, 'strict $.**{0 to 63} ? (@.type() == "number")') AS x(value),
         length(replace(ltrim(x.value::text, '-0'), '.', '')) AS d(n);
    RETURN CASE
        WHEN (p_tenant ~ '^[A-Za-z0-9_.:-]{1,64}$') IS NOT TRUE THEN 'tenant_id must be 1 to 64 characters of A-Z a-z 0-9 _ . : -'
        WHEN NOT v_admits THEN @schema@.tenant_refusal(p_tenant, p_handler)
        WHEN v_admits IS NULL
            THEN format('no pod has declared the handler "%s"; check the name, or start a pod or worker with it first', p_handler)
        WHEN jsonb_typeof(p_input) IS DISTINCT FROM 'object' THEN 'input must be a JSON object'
        WHEN p_handler = @schema@.call_handler() AND NOT p_input ? '$sealed'
             AND NOT EXISTS (SELECT FROM @schema@.registry g WHERE g.kind = 'tool' AND g.name = p_input ->> 'tool')
            THEN format('no pod has declared the tool "%s"; check the name, or start a pod or worker with it first',
                        p_input ->> 'tool')
        WHEN @schema@.payload_bytes(p_input, @schema@.max_value_bytes()) > @schema@.max_value_bytes()
            THEN 'input exceeds 16 MiB; store it elsewhere and pass a reference'
        WHEN jsonb_path_exists(p_input, 'strict $.**{63}') THEN 'input is nested too deeply'
        WHEN v_longest > 400 THEN 'input has a number of more than 400 digits'
        WHEN v_total > 1048576 THEN 'input has more than 1 MiB of numbers when they are written without exponents'
        WHEN p_priority NOT BETWEEN -1000 AND 1000 THEN 'priority must be between -1000 and 1000'
        WHEN p_max_attempts NOT BETWEEN 1 AND 1000 THEN 'max_attempts must be between 1 and 1000' END;
END $$;
