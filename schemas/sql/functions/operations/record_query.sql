-- record_query(p_operation_ids[], p_owners[], p_queries[], p_retry_ms[], p_evidence[], p_at_work[], p_remote_ids[],
--              p_poll_urls[]) → item, outcome, run_id, status                                  interface; worker
-- The holder of a query (claim_queries) says that it told nothing which settles the operation: no answer, or one that is no
-- fact. Kept as evidence; the operation is free again and due after p_retry_ms (NULL: a back-off by the number of
-- queries), for its own key, now that the remote was asked, or for another query: where there is no key, or where the
-- remote said that it is at work on it (p_at_work; NULL: nowhere), and so has taken it (record_unknown). What does settle
-- goes through converge. p_remote_ids (NULL: none) are kept for operations that have none, so that a job can be cancelled.
-- p_poll_urls (NULL: none) replace the address of the next query.
-- A running job's answer adds no evidence if it repeats the previous one.
--
-- Outcomes: recorded (also when it ran out and nobody came after it; asked again: the same), late (another query or claim
--           came, or it is settled: evidence only), missing (no such operation or query).
-- Errors: 22023, 25001, 54000 (too long).
-- Locks: operations in key order, then those of index_remote_ids(). Tables: control, tool_operations, worker_leases, operation_evidence.
CREATE OR REPLACE FUNCTION @iface@.record_query(
    p_operation_ids text[], p_owners text[], p_queries integer[], p_retry_ms bigint[], p_evidence jsonb[],
    p_at_work boolean[] DEFAULT NULL, p_remote_ids text[] DEFAULT NULL, p_poll_urls text[] DEFAULT NULL)
RETURNS TABLE (item integer, outcome text, run_id uuid, status text)
LANGUAGE plpgsql VOLATILE SECURITY DEFINER
SET search_path = pg_catalog, @schema@, pg_temp
SET lock_timeout = '5s'
@plan_batch@
AS $$
#variable_conflict use_column
DECLARE
    v_outcomes text[];
    v_repeats  boolean[];
    v_named    text[];
    t          timestamptz;
BEGIN
    PERFORM @schema@.check_texts('record_query', 'remote_id', p_remote_ids);
    PERFORM @schema@.check_poll_urls('record_query', p_poll_urls);
    PERFORM @schema@.record_check('record_query', p_operation_ids, ARRAY[cardinality(p_operation_ids), cardinality(p_owners),
        cardinality(p_queries), cardinality(p_retry_ms), cardinality(p_evidence),
        coalesce(cardinality(p_at_work), cardinality(p_operation_ids)),
        coalesce(cardinality(p_remote_ids), cardinality(p_operation_ids)),
        coalesce(cardinality(p_poll_urls), cardinality(p_operation_ids))], p_evidence);
    PERFORM FROM @schema@.tool_operations o WHERE o.operation_id = ANY (p_operation_ids)
      ORDER BY o.operation_id FOR NO KEY UPDATE;

    t := clock_timestamp();
    FOR n IN 1 .. cardinality(p_operation_ids) LOOP
        v_repeats[n] := CASE WHEN p_at_work[n] THEN @schema@.repeats_last_poll(p_operation_ids[n], p_evidence[n]) END;
    END LOOP;
    SELECT array_agg(CASE
               WHEN o.operation_id IS NULL OR coalesce(i.number NOT BETWEEN 1 AND o.queries, true) THEN 'missing'
               WHEN o.query_owner = i.owner AND o.queries = i.number AND o.status = 'unknown' THEN 'apply'
               WHEN v_repeats[i.ord] AND o.query_owner IS NULL AND o.queries = i.number THEN 'recorded'
               WHEN EXISTS (SELECT FROM @schema@.operation_evidence e
                             WHERE e.operation_id = i.operation_id AND e.kind = 'query' AND e.dispatch_owner = i.owner
                               AND e.detail -> 'query' = to_jsonb(i.number) OFFSET 0) THEN 'recorded'
               ELSE 'late' END ORDER BY i.ord)
      INTO v_outcomes
      FROM unnest(p_operation_ids, p_owners, p_queries) WITH ORDINALITY AS i(operation_id, owner, number, ord)
      LEFT JOIN @schema@.tool_operations o ON o.operation_id = i.operation_id;

    INSERT INTO @schema@.operation_evidence (at, operation_id, attempt, dispatch_owner, epoch, kind, detail)
    SELECT t, o.operation_id, o.attempts, i.owner, l.epoch, CASE i.outcome WHEN 'apply' THEN 'query' ELSE i.outcome END,
           jsonb_build_object('verb', 'record_query', 'query', i.number, 'since', o.query_since,
                              'evidence', coalesce(i.evidence, '{}'))
               || CASE WHEN i.at_work THEN '{"at_work": true}'::jsonb ELSE '{}' END
      FROM unnest(p_operation_ids, p_owners, p_queries, p_evidence, p_at_work, v_outcomes) WITH ORDINALITY
           AS i(operation_id, owner, number, evidence, at_work, outcome, ord)
      JOIN @schema@.tool_operations o ON o.operation_id = i.operation_id
      LEFT JOIN @schema@.worker_leases l ON l.run_id = o.run_id
     WHERE i.outcome = 'late' OR (i.outcome = 'apply' AND v_repeats[i.ord] IS NOT TRUE) ORDER BY i.ord;
    PERFORM @schema@.query_over(t, array_agg(i.operation_id), array_agg(i.retry_ms), array_agg(i.at_work),
                                array_agg(@schema@.poll_report(i.at_work, i.evidence)))
       FROM unnest(p_operation_ids, p_retry_ms, p_at_work, p_evidence, v_outcomes)
            AS i(operation_id, retry_ms, at_work, evidence, outcome)
      WHERE i.outcome = 'apply';
    PERFORM @schema@.note_call_crash(t, i.operation_id, true)
       FROM unnest(p_operation_ids, p_evidence, v_outcomes) AS i(operation_id, evidence, outcome)
      WHERE i.outcome = 'apply' AND i.evidence ? 'crashed';
    WITH named AS (
        UPDATE @schema@.tool_operations o SET remote_id = i.remote_id
          FROM unnest(p_operation_ids, p_remote_ids, v_outcomes) AS i(operation_id, remote_id, outcome)
         WHERE o.operation_id = i.operation_id AND i.outcome = 'apply' AND i.remote_id IS NOT NULL AND o.remote_id IS NULL
        RETURNING o.operation_id)
    SELECT array_agg(n.operation_id) INTO v_named FROM named n;
    IF v_named IS NOT NULL THEN
        PERFORM @schema@.index_remote_ids(v_named);
    END IF;
    IF num_nonnulls(VARIADIC p_poll_urls) > 0 THEN
        UPDATE @schema@.tool_operations o SET poll_url = i.poll_url
          FROM unnest(p_operation_ids, p_poll_urls, v_outcomes) AS i(operation_id, poll_url, outcome)
         WHERE o.operation_id = ANY (ARRAY[i.operation_id]) AND i.outcome = 'apply' AND i.poll_url IS NOT NULL
           AND o.poll_url IS DISTINCT FROM i.poll_url;
    END IF;
    PERFORM @schema@.was_taken(array_agg(i.operation_id)) FROM unnest(p_operation_ids, p_at_work, v_outcomes)
            AS i(operation_id, at_work, outcome) WHERE i.at_work AND i.outcome <> 'missing';

    RETURN QUERY
    SELECT i.ord::integer, CASE i.outcome WHEN 'apply' THEN 'recorded' ELSE i.outcome END, o.run_id, o.status
      FROM unnest(p_operation_ids, v_outcomes) WITH ORDINALITY AS i(operation_id, outcome, ord)
      LEFT JOIN @schema@.tool_operations o ON o.operation_id = i.operation_id
     ORDER BY i.ord;
END
$$;
