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
