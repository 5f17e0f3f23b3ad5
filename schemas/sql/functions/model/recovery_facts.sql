-- The header holdfast-recovery of an event: what a recovery needs to know about an ended run, beyond its result. Internal.

-- recovery_facts: NULL, or those of these fields that apply.
--   key, stops, rejected   the key that the run held, whether its failure stops that key, and whether its input was invalid
--   number, label          its place among the successful events of an entity, and the entity's name
--   batch, members         the batch that gave it its result; its size if it is a batch
--   rollback               whether the rollback of a failed or cancelled run is unfinished
--   call, digest           the operation that started a child
CREATE OR REPLACE FUNCTION @schema@.recovery_facts(p_run_id uuid) RETURNS jsonb
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN (
        SELECT nullif(jsonb_strip_nulls(jsonb_build_object(
            'key', coalesce(s.key, r.entity_key, CASE WHEN r.admitted OR f.batch_size IS NOT NULL THEN f.key END),
            'stops', s.state = 'stopped', 'rejected', r.input_rejected, 'number', r.entity_version,
            'label', (SELECT e.label FROM @schema@.entities e WHERE e.key = r.entity_key AND r.entity_version = 1),
            'batch', f.merged_into, 'members', f.batch_size,
            'rollback', CASE WHEN r.status <> 'succeeded'
                             THEN (SELECT b.ended_at IS NULL FROM @schema@.rollbacks b WHERE b.run_id = p_run_id) IS TRUE END,
            'call', c.operation_id, 'digest', (SELECT o.request_digest FROM @schema@.tool_operations o WHERE o.operation_id = c.operation_id))), '{}')
        FROM @schema@.agent_runs r
        LEFT JOIN @schema@.flow_runs f ON f.run_id = p_run_id
        LEFT JOIN @schema@.flow_stops s ON s.run_id = p_run_id
        LEFT JOIN (SELECT x.operation_id FROM @schema@.child_runs x WHERE x.run_id = p_run_id LIMIT 1) c ON true
        WHERE r.run_id = p_run_id);
END $$;

-- child_facts: for the event that gives a parent the result of its child. The child's own event can be in a slower shard or route.
CREATE OR REPLACE FUNCTION @schema@.child_facts(p_operation_id text) RETURNS jsonb
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN (SELECT @schema@.recovery_facts(r.run_id) || jsonb_build_object('child', r.run_id, 'handler', r.handler, 'ending', r.status,
                                                                           'at_ms', @schema@.unix_ms(r.updated_at))
            FROM @schema@.agent_runs r
            WHERE r.run_id = (SELECT c.run_id FROM @schema@.child_runs c WHERE c.operation_id = p_operation_id)
              AND (SELECT NOT @schema@.is_spawn(o.declaration) AND (o.status = 'succeeded') = (r.status = 'succeeded')
                          AND r.status NOT IN ('pending', 'running') FROM @schema@.tool_operations o WHERE o.operation_id = p_operation_id));
END $$;
