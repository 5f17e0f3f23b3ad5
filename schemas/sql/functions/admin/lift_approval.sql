-- admin_lift_approval(p_query) → document                               interface; operator
--
-- Removes the requirement of {tool}, and its budget unless a pod declares that. Calls that already wait still need a
-- decision. Returns {outcome, detail}.
-- Outcomes: ok; missing (the tool needs no approval); not_allowed (a pod still declares it, and would restore it,
--           or the budget has an override).
-- Errors: 25001. Locks: one row of approval_rules.
CREATE OR REPLACE FUNCTION @iface@.admin_lift_approval(p_query jsonb)
RETURNS TABLE (document jsonb)
LANGUAGE plpgsql VOLATILE SECURITY DEFINER
SET search_path = pg_catalog, @schema@, pg_temp
SET lock_timeout = '2s'
AS $$
DECLARE
    v_tool text := p_query ->> 'tool';
    v_pod  text;
BEGIN
    PERFORM @schema@.read_committed('admin_lift_approval');
    SELECT g.pod INTO v_pod FROM @schema@.registry g
    WHERE g.kind = 'tool' AND g.name = v_tool AND @schema@.declares_approval(g.declaration)
      AND g.seen_at > clock_timestamp() - interval '90 s';
    IF FOUND THEN
        RETURN QUERY SELECT jsonb_build_object('outcome', 'not_allowed', 'detail',
            format('pod %s declares approval = required for tool %s; deploy without the setting first', v_pod, v_tool));
        RETURN;
    END IF;
    SELECT g.pod INTO v_pod FROM @schema@.registry g
    WHERE g.kind = 'tool' AND g.name = v_tool AND @schema@.declares_budget(g.declaration)
      AND g.seen_at > clock_timestamp() - interval '90 s'
    UNION ALL SELECT @schema@.pod_of(d.pod || '/') FROM @schema@.running_limits('tool', v_tool) d;
    IF FOUND OR @schema@.is_overridden('total_budget', v_tool) OR @schema@.is_overridden('key_budget', v_tool) THEN
        UPDATE @schema@.approval_rules a SET required = false WHERE a.tool_name = v_tool AND a.required;
        RETURN QUERY SELECT CASE WHEN FOUND
            THEN '{"outcome": "ok", "detail": "new calls need approval only beyond the budget"}'
            WHEN v_pod IS NULL THEN jsonb_build_object('outcome', 'not_allowed', 'detail',
                format('the budget of tool %s has overrides; remove them first', v_tool))
            ELSE jsonb_build_object('outcome', 'not_allowed', 'detail',
                format('pod %s declares a budget for tool %s; deploy without the setting first', v_pod, v_tool)) END;
        RETURN;
    END IF;
    DELETE FROM @schema@.approval_rules a WHERE a.tool_name = v_tool;
    RETURN QUERY SELECT CASE WHEN FOUND THEN '{"outcome": "ok"}'
                             ELSE jsonb_build_object('outcome', 'missing', 'detail', format('tool %s needs no approval', v_tool)) END;
END $$;
