-- Decides which handler may declare a schedule name. Internal, for declare_schedules(), which holds the lock.
-- A name outlasts its owner's pods, because their absence may be an outage. Former names of the owner stay valid for a rollback.

CREATE OR REPLACE FUNCTION @schema@.schedule_owners(p_name text) RETURNS text[]
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN (SELECT max(x.owners) FROM @schema@.declared_schedules x WHERE x.name = p_name);
END $$;

-- reserve_schedule_name: records the declaring handler as the owner and returns NULL, or records until p_until and returns why not.
CREATE OR REPLACE FUNCTION @schema@.reserve_schedule_name(p_until timestamptz, p_name text, p_spec jsonb, p_slots jsonb) RETURNS text
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    v_handler text := p_spec ->> 'handler';
    v_former  text := p_spec ->> 'renamed_from';
    v_owners  text[] := @schema@.schedule_owners(p_name);
    v_error   text;
BEGIN
    IF NOT v_owners && ARRAY[v_handler, v_former] THEN
        v_error := format('handler "%s" cannot have schedule "%s", which belongs to handler "%s"; choose another schedule_name, '
                          'or set schedule_renamed_from = %3$s to take it over', v_handler, p_name, v_owners[cardinality(v_owners)]);
    ELSIF NOT EXISTS (SELECT FROM @schema@.declared_schedules x JOIN @schema@.schedules s USING (tenant_id, name) WHERE x.name = p_name) THEN
        -- Both names change at once, also in a rollback across two deploys, so both schedules would fire.
        SELECT format('handler "%s" replaces handler "%s", so its schedule_name must stay "%s"; change that in a later deploy, '
                      'or delete that schedule once it is suspended', v_handler, s.handler, s.name) INTO v_error
        FROM @schema@.declared_schedules x JOIN @schema@.schedules s USING (tenant_id, name)
        WHERE s.declared_until IS NOT NULL
          AND ((s.handler = v_former AND v_owners IS NULL) OR (NOT p_slots ? s.handler AND @schema@.schedule_owners(s.name) && v_owners));
    END IF;
    IF v_error IS NOT NULL THEN
        UPDATE @schema@.declared_schedules x SET conflict = v_error, conflict_until = p_until
        WHERE x.tenant_id = p_spec ->> 'tenant' AND x.name = p_name;
    ELSIF (v_handler = ANY (v_owners)) IS NOT TRUE THEN
        UPDATE @schema@.declared_schedules x SET owners = coalesce(v_owners, array_remove(ARRAY[v_former], NULL)) || v_handler,
                                                 conflict_until = NULL
        WHERE x.name = p_name;
    END IF;
    RETURN v_error;
END $$;
