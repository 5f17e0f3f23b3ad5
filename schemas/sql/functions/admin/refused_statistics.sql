-- Names the system views that holdfast would read for statistics and tuning, but may not.

-- refused_statistics(p_query) → document                                interface; worker, operator, viewer
--
-- Returns {refused: [{view, error, effect}]}. Every function that reads one of these views goes on without it.
-- Errors: 25001. Locks: none.
CREATE OR REPLACE FUNCTION @iface@.refused_statistics(p_query jsonb)
RETURNS TABLE (document jsonb)
LANGUAGE plpgsql VOLATILE SECURITY DEFINER
SET search_path = pg_catalog, @schema@, pg_temp
SET lock_timeout = '2s'
AS $$
DECLARE
    v_snapshots constant text := 'old snapshots are not noticed';
    v_view      text;
    v_effect    text;
    v_refused   jsonb := '[]';
BEGIN
    PERFORM @schema@.read_committed('refused_statistics');
    FOR v_view, v_effect IN VALUES
        ('pg_stat_activity', v_snapshots || ', and the purge uses no spare connections'),
        ('pg_stat_progress_vacuum', v_snapshots),
        ('pg_prepared_xacts', v_snapshots),
        ('pg_replication_slots', v_snapshots),
        ('pg_locks', 'the relay reads more slowly beside a long transaction'),
        ('pg_roles', 'doctor cannot check roles, and the purge uses no spare connections')
    LOOP
        BEGIN
            -- Privileges are checked before the first row is read.
            EXECUTE format('SELECT FROM pg_catalog.%I LIMIT 0', v_view);
        EXCEPTION WHEN insufficient_privilege OR feature_not_supported THEN
            v_refused := v_refused || jsonb_build_object('view', v_view, 'error', SQLERRM, 'effect', v_effect);
        END;
    END LOOP;
    RETURN QUERY SELECT jsonb_build_object('refused', v_refused);
END $$;
