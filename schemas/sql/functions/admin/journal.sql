-- admin_journal(p_query) → document                                     interface; worker, operator, viewer
--
-- The journal of {run}, oldest row first: {handler, rows: [{run_id, revision, at, build, entries}], truncated}. With
-- {inherited: true}, it is what a retry would start from, with the rows of earlier runs. {rows} and {bytes} keep only the newest rows that fit, and
-- at least one; A viewer gets no rows. Null if there is no such run.
-- Errors: 25001. Locks: none.
CREATE OR REPLACE FUNCTION @iface@.admin_journal(p_query jsonb)
RETURNS TABLE (document jsonb)
LANGUAGE plpgsql VOLATILE SECURITY DEFINER
SET search_path = pg_catalog, @schema@, pg_temp
SET lock_timeout = '2s'
SET timezone = 'UTC'
@plan_once@
AS $$
DECLARE
    v_run       uuid := p_query ->> 'run';
    v_left      bigint := least((p_query ->> 'bytes')::bigint, @schema@.max_history_bytes() * 4 / 3); -- encryption adds a third
    v_rows      jsonb[] := '{}';
    v_row       jsonb;
    v_truncated boolean := false;
    j           record;
BEGIN
    PERFORM @schema@.read_committed('admin_journal');
    IF p_query @> '{"inherited": true}' THEN
        v_rows := ARRAY(SELECT jsonb_build_object('run_id', v_run, 'entries', jsonb_build_array(e.entry))
                        FROM @schema@.retry_rewind(v_run) AS e(entry) WHERE e.entry IS NOT NULL);
    END IF;
    FOR j IN SELECT x.* FROM @schema@.journal_of(v_run, CASE WHEN NOT p_query @> '{"inherited": true}' THEN 0 END, 9223372036854775807) x
             WHERE @schema@.sees_values() ORDER BY x.depth, x.revision DESC
    LOOP
        v_left := v_left - @schema@.body_bytes(j.entries);
        v_truncated := cardinality(v_rows) > 0 AND (v_left < 0 OR cardinality(v_rows) >= (p_query ->> 'rows')::integer) IS TRUE;
        EXIT WHEN v_truncated;
        SELECT jsonb_build_object('run_id', x.run_id, 'revision', x.revision, 'at', x.at, 'entries', j.entries,
                                  'build', @schema@.run_build(x.run_id, x.at, NULL))
          INTO v_row FROM @schema@.run_journal x WHERE x.run_id = j.run_id AND x.revision = j.revision;
        v_rows := v_rows || v_row; -- appends in place, which an expression with a subquery would not
    END LOOP;
    RETURN QUERY SELECT coalesce((
        SELECT jsonb_build_object('handler', r.handler, 'truncated', v_truncated,
                   'rows', (SELECT coalesce(jsonb_agg(u.item ORDER BY u.n DESC), '[]') FROM unnest(v_rows) WITH ORDINALITY AS u(item, n)))
        FROM @schema@.agent_runs r WHERE r.run_id = v_run), 'null');
END $$;
