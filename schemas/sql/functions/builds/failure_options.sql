-- Which on_failure, rollback_on and max_attempts apply while pods declare different ones. Internal.

-- keep_pod_handlers: stores a pod's options. The caller has locked the handlers' rows of the registry.
CREATE OR REPLACE FUNCTION @schema@.keep_pod_handlers(p_t timestamptz, p_pod text, p_handlers text[], p_declarations jsonb[]) RETURNS void
LANGUAGE plpgsql VOLATILE AS $$
BEGIN
    INSERT INTO @schema@.pod_handlers (handler, pod, options, seen_at)
    SELECT u.handler, p_pod, jsonb_strip_nulls(jsonb_build_object(
               'on_cancel', u.d -> 'on_cancel',
               'on_failure', u.d -> 'on_failure', 'rollback_on', u.d -> 'rollback_on', 'max_attempts', u.d -> 'max_attempts')), p_t
    FROM unnest(p_handlers, p_declarations) AS u(handler, d)
    ON CONFLICT (handler, pod) DO UPDATE SET options = excluded.options, seen_at = excluded.seen_at;
    DELETE FROM @schema@.pod_handlers h WHERE h.handler = ANY (p_handlers) AND h.seen_at < p_t - interval '1 hour';
END $$;

-- failure_option: the values of an option that apply to a run, the latest declaration first. If the lease owner p_owner ends the run,
-- only its pod counts, because code without the option may have cleaned up by itself. Otherwise every live pod counts.
CREATE OR REPLACE FUNCTION @schema@.failure_option(p_handler text, p_option text, p_owner text) RETURNS text[]
LANGUAGE plpgsql STABLE AS $$
DECLARE
    v_own jsonb;
BEGIN
    IF p_owner IS NOT NULL THEN
        SELECT h.options INTO v_own FROM @schema@.pod_handlers h WHERE h.handler = p_handler
           AND h.pod = CASE WHEN @schema@.connected_build_of(p_owner) IS NULL THEN @schema@.pod_of(p_owner) ELSE left(p_owner, -37) END;
        IF FOUND THEN
            RETURN array_remove(ARRAY[v_own ->> p_option], NULL);
        END IF;
    END IF;
    RETURN array_remove((SELECT g.declaration ->> p_option FROM @schema@.registry g WHERE g.kind = 'handler' AND g.name = p_handler) || ARRAY(
        SELECT h.options ->> p_option FROM @schema@.pod_handlers h
        WHERE h.handler = p_handler AND h.options ? p_option AND @schema@.is_running(h.pod, h.seen_at)
        ORDER BY h.seen_at DESC), NULL);
END $$;
