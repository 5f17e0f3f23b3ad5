-- admin_endings(p_runs[]) → the events that ended these runs           interface; worker, operator
--
-- Rebuilds them for `holdfast export`, with the columns of events_read(). One row for each run, in order, until their
-- bodies reach 16 MiB. Only item is set for a run that is open or purged. left_over is as it is now.
-- Errors: 22023, 25001. Locks: none.
CREATE OR REPLACE FUNCTION @iface@.admin_endings(p_runs uuid[])
RETURNS TABLE (item integer, tenant_id text, task_id text, handler text, type text, epoch bigint, revision bigint,
               timeline bigint, at timestamptz, body jsonb, details jsonb)
LANGUAGE plpgsql VOLATILE SECURITY DEFINER
SET search_path = pg_catalog, @schema@, pg_temp
SET lock_timeout = '2s'
@plan_batch@
AS $$
#variable_conflict use_column
DECLARE
    v_bytes bigint := 0;
    r       @schema@.agent_runs;
    h       record;
BEGIN
    PERFORM @schema@.batch_check('admin_endings', ARRAY[cardinality(p_runs)]);
    timeline := (SELECT @schema@.shown_timeline(c) FROM @schema@.control c);
    FOR n IN 1 .. cardinality(p_runs) LOOP
        SELECT * INTO r FROM @schema@.agent_runs x
        WHERE x.run_id = p_runs[n] AND x.status NOT IN ('pending', 'running');
        SELECT y.epoch, y.revision, y.at, y.detail -> 'merged_into' AS merged_into INTO h FROM @schema@.run_history y
        WHERE y.run_id = r.run_id AND y.kind = r.status LIMIT 1;
        item := n;
        tenant_id := r.tenant_id;
        task_id := r.task_id;
        handler := r.handler;
        type := CASE WHEN r.continued_as IS NULL THEN 'run.' || r.status ELSE 'run.continued' END;
        epoch := coalesce(h.epoch, 0);
        revision := coalesce(h.revision, r.revision, 0);
        at := coalesce(h.at, r.updated_at);
        body := (SELECT CASE WHEN r.continued_as IS NOT NULL THEN jsonb_build_object('continued_as', r.continued_as)
                             WHEN r.status = 'succeeded' THEN jsonb_build_object('output', d.output)
                             ELSE jsonb_build_object('failure', d.failure) END
                 FROM @schema@.run_data d WHERE d.run_id = r.run_id)
                || jsonb_strip_nulls(jsonb_build_object('merged_into', h.merged_into))
                || CASE WHEN r.prev_run_id IS NULL THEN '{}' ELSE @schema@.left_over(r.run_id, r.first_run_id) END
                || CASE WHEN r.status = 'succeeded' THEN '{}' ELSE @schema@.ending_calls(r.run_id) END;
        details := @schema@.run_details(r.run_id);
        RETURN NEXT;
        v_bytes := v_bytes + coalesce(pg_column_size(body), 0);
        EXIT WHEN v_bytes >= @schema@.max_value_bytes();
    END LOOP;
END $$;
