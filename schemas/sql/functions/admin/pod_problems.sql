-- The warnings and errors of the pods' logs that are findings; base/problems.tbl.h chooses them. Internal.

-- record_problems: replaces the problems of a report's pod with its "problems", which are
-- [{event, subject, severity, message, advice, detail, age_ms, keep_ms}]. One expires with the report, or after keep_ms
-- if that is positive. Locks: the pod's rows of pod_problems, and expired ones (SKIP LOCKED).
CREATE OR REPLACE FUNCTION @schema@.record_problems(t timestamptz, p_report jsonb) RETURNS void
LANGUAGE plpgsql VOLATILE SET enable_seqscan = on SET jit = off AS $$
DECLARE
    v_pod      text := p_report ->> 'pod';
    v_problems jsonb := coalesce(p_report -> 'problems', '[]');
BEGIN
    DELETE FROM @schema@.pod_problems WHERE ctid = ANY (ARRAY(
        SELECT p.ctid FROM @schema@.pod_problems p
        WHERE p.expires_at <= t
           OR (p.pod = v_pod AND NOT p.outlasts_pod
               AND NOT v_problems @> jsonb_build_array(jsonb_build_object('event', p.event, 'subject', p.subject)))
        FOR UPDATE SKIP LOCKED));
    IF v_problems = '[]' THEN
        RETURN;
    END IF;
    INSERT INTO @schema@.pod_problems AS p (pod, event, subject, severity, message, advice, detail, since, expires_at,
                                            outlasts_pod)
    SELECT v_pod, x.event, x.subject, x.severity, x.message, x.advice, x.detail, t - x.age_ms * interval '1 ms',
           t + coalesce(nullif(x.keep_ms, 0), (p_report ->> 'ttl_ms')::bigint) * interval '1 ms', x.keep_ms > 0
    FROM jsonb_to_recordset(v_problems) AS x(event text, subject text, severity text, message text, advice text,
                                             detail text, age_ms bigint, keep_ms bigint)
    ORDER BY x.event, x.subject
    ON CONFLICT (pod, event, subject) DO UPDATE SET detail = excluded.detail, expires_at = excluded.expires_at;
END $$;

-- reported_problems: one entry for each event, as [{event, severity, message, advice, since, pods, subjects, detail}].
-- The detail is that of the problem that began last.
CREATE OR REPLACE FUNCTION @schema@.reported_problems() RETURNS jsonb
LANGUAGE plpgsql STABLE SET enable_seqscan = on SET jit = off AS $$
BEGIN
    RETURN to_jsonb(ARRAY(
        SELECT jsonb_build_object('event', p.event, 'severity', min(p.severity), 'message', min(p.message),
                   'advice', min(p.advice), 'since', min(p.since), 'pods', array_agg(DISTINCT p.pod),
                   'subjects', array_remove(array_agg(DISTINCT p.subject), ''),
                   'detail', (array_agg(p.detail ORDER BY p.since DESC))[1])
        FROM @schema@.pod_problems p WHERE p.expires_at > now() GROUP BY p.event ORDER BY min(p.since), p.event));
END $$;
