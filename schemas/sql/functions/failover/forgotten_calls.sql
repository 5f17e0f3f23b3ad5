-- Tells an operator about the calls of a recovered run that the ledger can neither undo nor reuse. Internal.

-- forgotten_calls_in: those calls of a finished run. Kafka has neither their requests nor their undos.
CREATE OR REPLACE FUNCTION @schema@.forgotten_calls_in(p_run_id uuid) RETURNS SETOF @schema@.lost_calls
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN QUERY
    SELECT * FROM @schema@.lost_calls c
    WHERE c.run_id = p_run_id AND (SELECT l.ending <> 'continued' FROM @schema@.lost_runs l WHERE l.run_id = p_run_id)
      AND coalesce(c.status = 'succeeded', c.attempts > 0) AND c.tool_name IS DISTINCT FROM 'holdfast.rollback'
      AND (SELECT o.declaration <> '{}' FROM @schema@.tool_operations o
           WHERE o.operation_id = c.operation_id) IS NOT TRUE;
END $$;

-- forgotten_calls: up to 20 of them for these runs, as "STEP (STATUS), ...", or NULL.
CREATE OR REPLACE FUNCTION @schema@.forgotten_calls(p_run_ids uuid[]) RETURNS text
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN (SELECT string_agg(x.name, ', ' ORDER BY x.first_at, x.name) FILTER (WHERE x.n <= 20) || CASE WHEN count(*) > 20 THEN ' and more' ELSE '' END
            FROM (SELECT format('%s (%s)', split_part(c.operation_id, '/', 3), coalesce(c.status, 'unknown')) AS name, c.first_at,
                         row_number() OVER (ORDER BY c.first_at, c.operation_id) AS n
                  FROM unnest(p_run_ids) AS u(run_id), @schema@.forgotten_calls_in(u.run_id) c) x);
END $$;

-- forgotten_calls_of: the same for a run's task and its children.
CREATE OR REPLACE FUNCTION @schema@.forgotten_calls_of(p_run_id uuid) RETURNS text
LANGUAGE plpgsql STABLE AS $$
BEGIN
    IF (SELECT c.lost_before IS NULL FROM @schema@.control c) THEN
        RETURN NULL;
    END IF;
    RETURN @schema@.forgotten_calls(ARRAY(
        SELECT h.run_id FROM unnest(@schema@.chain_family(p_run_id)) AS f(chain), @schema@.chain_of(f.chain) AS h(run_id)));
END $$;

-- retry_warning: what an operator should know before the retry of this run, or NULL.
CREATE OR REPLACE FUNCTION @schema@.retry_warning(p_run_id uuid) RETURNS text
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN nullif(concat_ws('; ', @schema@.child_retry_warning(p_run_id),
        'the database lost these calls, so the retry cannot reuse them: ' || @schema@.forgotten_calls_of(p_run_id)
        || '. Its new calls wait for approval, unless holdfast failover dismiss has named the task. It also receives waiting signals '
        || 'that the lost run may have consumed; see holdfast mailbox list'), '');
END $$;
