-- The main causes of the errors in each period: a digest, a count and a sample. Internal.

-- causes_kept: for each period of a name and tenant.
CREATE OR REPLACE FUNCTION @schema@.causes_kept() RETURNS integer LANGUAGE sql IMMUTABLE RETURN 10;

-- evidence_digest: equal for errors of calls that differ only in numbers and IDs. Of encrypted evidence, only the kind
-- is known.
CREATE OR REPLACE FUNCTION @schema@.evidence_digest(p_kind text, p_evidence jsonb) RETURNS text
LANGUAGE sql STABLE
RETURN left(encode(sha256(convert_to(concat_ws(' ', p_kind, p_evidence ->> 'status', p_evidence ->> 'exit',
    regexp_replace(left(coalesce(p_evidence ->> 'detail',
                                 CASE WHEN NOT p_evidence ?| '{status,exit}' THEN p_evidence ->> 'body' END), 120),
                   '[\w.-]*[\d@][\w.@-]*', '#', 'g')), 'UTF8')), 'hex'), 12);

-- keep_causes: adds the rows, and then deletes the rarest causes of their periods.
CREATE OR REPLACE FUNCTION @schema@.keep_causes(p_causes @schema@.rollup_causes[]) RETURNS void
LANGUAGE plpgsql VOLATILE @plan_batch@ AS $$
BEGIN
    INSERT INTO @schema@.rollup_causes AS c SELECT * FROM unnest(p_causes)
    ON CONFLICT (kind, tenant_id, name, seconds, at, part, digest) DO UPDATE
    SET errors = c.errors + excluded.errors, sample = excluded.sample;
    DELETE FROM @schema@.rollup_causes WHERE ctid = ANY (ARRAY(
        SELECT rare.ctid
        FROM (SELECT DISTINCT u.kind, u.tenant_id, u.name, u.seconds, u.at, u.part FROM unnest(p_causes) u) p
        CROSS JOIN LATERAL (
            SELECT c.ctid FROM @schema@.rollup_causes c
            WHERE c.kind = p.kind AND c.tenant_id = p.tenant_id AND c.name = p.name AND c.seconds = p.seconds
              AND c.at = p.at AND c.part = p.part
            ORDER BY c.errors DESC, c.digest OFFSET @schema@.causes_kept()) rare));
END $$;

-- cause_sample: {example} and the stored error, as admin_runs() or call_error() give it. {} if the run is purged.
CREATE OR REPLACE FUNCTION @schema@.cause_sample(p_kind text, p_sample text) RETURNS jsonb
LANGUAGE plpgsql STABLE @plan_batch@ AS $$
DECLARE
    v_values boolean := @schema@.sees_values();
    v_run    uuid;
    v_error  jsonb;
    e        @schema@.operation_evidence;
BEGIN
    IF p_kind = 'handler' THEN
        v_run := p_sample;
        v_error := jsonb_build_object('failure', CASE WHEN v_values THEN @schema@.listed_failure(v_run) END);
    ELSE
        SELECT * INTO e FROM @schema@.operation_evidence x WHERE x.evidence_id = p_sample::bigint;
        v_run := (SELECT o.run_id FROM @schema@.tool_operations o WHERE o.operation_id = e.operation_id);
        v_error := jsonb_build_object('operation_id', e.operation_id, 'unsent', e.kind = 'not_sent', 'evidence',
            jsonb_build_array(jsonb_build_object('kind', e.kind, 'detail',
                CASE WHEN v_values THEN jsonb_build_object('evidence', e.detail -> 'evidence') END)));
    END IF;
    RETURN coalesce((SELECT v_error || jsonb_build_object('run_id', r.run_id, 'example', jsonb_strip_nulls(
                                jsonb_build_object('tenant_id', r.tenant_id, 'task_id', r.task_id, 'run_id', r.run_id,
                                                   'operation_id', e.operation_id)))
                     FROM @schema@.agent_runs r WHERE r.run_id = v_run), '{}');
END $$;

-- causes_between: the commonest causes, as [{digest, count, first_at, last_at}] with the fields of cause_sample(). The
-- times are the start of the first period with that cause, and the end of the last.
CREATE OR REPLACE FUNCTION @schema@.causes_between(p_kind text, p_tenant text, p_name text, p_seconds integer,
    p_from timestamptz, p_until timestamptz) RETURNS jsonb
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN to_jsonb(ARRAY(
        SELECT to_jsonb(x) - 'sample' || @schema@.cause_sample(p_kind, x.sample)
        FROM (SELECT c.digest, sum(c.errors) AS count, min(c.at) AS first_at,
                     max(c.at) + p_seconds * interval '1 s' AS last_at,
                     (array_agg(c.sample ORDER BY c.at DESC, c.part DESC))[1] AS sample
              FROM @schema@.rollup_causes c
              WHERE c.kind = p_kind AND c.tenant_id = p_tenant AND c.name = p_name AND c.seconds = p_seconds
                AND c.at >= p_from AND c.at < p_until
              GROUP BY c.digest ORDER BY 2 DESC, 1 LIMIT @schema@.causes_kept()) x
        ORDER BY x.count DESC, x.digest));
END $$;
