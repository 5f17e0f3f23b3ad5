-- Answers questions about a wide rollback from its plan, without reading the family. Internal.

-- ordered_plan: the plan of a run's rollback, if it is current and has all effects; otherwise a row of NULLs.
CREATE OR REPLACE FUNCTION @schema@.ordered_plan(p_run_id uuid) RETURNS @schema@.rollback_plans
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN (SELECT p FROM @schema@.rollback_plans p
            WHERE p.run_id = p_run_id AND p.stage IN ('wait', 'undo', 'close')
              AND (SELECT CASE WHEN b.ended_at IS NULL THEN p.basis = @schema@.rollback_basis(p_run_id)
                               ELSE p.ended_at = b.ended_at END FROM @schema@.rollbacks b WHERE b.run_id = p_run_id));
END $$;

-- large_plan: the ordered_plan(), if the family is too large to be read whole for an operator.
CREATE OR REPLACE FUNCTION @schema@.large_plan(p_run_id uuid) RETURNS @schema@.rollback_plans
LANGUAGE plpgsql STABLE AS $$
DECLARE
    p @schema@.rollback_plans := @schema@.ordered_plan(p_run_id);
BEGIN
    RETURN CASE WHEN p.operations > 1000 THEN p END;
END $$;

-- plan_is_whole: whether the family has nothing that the plan has not read.
CREATE OR REPLACE FUNCTION @schema@.plan_is_whole(p @schema@.rollback_plans) RETURNS boolean
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN NOT p.partial AND p.revision = (SELECT r.revision FROM @schema@.agent_runs r WHERE r.run_id = p.run_id);
END $$;

-- has_planned_cleanups: whether planned_cleanups has every call and step of the family of a run that is rolling back,
-- except its late_operations() and the run's own later steps. p_tool, unless NULL, is the compensating tool in
-- question. The plan does not know one that only a late undo names.
CREATE OR REPLACE FUNCTION @schema@.has_planned_cleanups(p_run_id uuid, p_tool text) RETURNS boolean
LANGUAGE plpgsql STABLE AS $$
DECLARE
    p @schema@.rollback_plans := @schema@.ordered_plan(p_run_id);
BEGIN
    RETURN (p.ended_at IS NULL AND (@schema@.plan_is_whole(p)
                                    OR (p.stage <> 'wait' AND (p_tool IS NULL OR p_tool = ANY (p.tools))))) IS TRUE;
END $$;

-- late_operations: the operations that a run has made since it requested its wide rollback. The plan lacks them.
-- No index has them, so this reads the run's own operations, but only if it has gone on.
CREATE OR REPLACE FUNCTION @schema@.late_operations(p_run_id uuid) RETURNS SETOF @schema@.tool_operations
LANGUAGE plpgsql STABLE AS $$
DECLARE
    p       @schema@.rollback_plans := (SELECT x FROM @schema@.rollback_plans x WHERE x.run_id = p_run_id);
    v_limit timestamptz;
BEGIN
    IF NOT @schema@.plan_is_whole(p) THEN
        v_limit := @schema@.rollback_limit(p.root);
        RETURN QUERY SELECT * FROM @schema@.tool_operations o
                     WHERE o.run_id = p_run_id AND o.created_at > v_limit AND o.compensates IS NULL;
    END IF;
END $$;

-- unplanned_chains: the chains of a rollback's family that the guards do not find in planned_cleanups.
CREATE OR REPLACE FUNCTION @schema@.unplanned_chains(p_run_id uuid, p_tool text) RETURNS uuid[]
LANGUAGE plpgsql STABLE AS $$
BEGIN
    IF NOT @schema@.has_planned_cleanups(p_run_id, p_tool) THEN
        RETURN @schema@.chain_family(p_run_id);
    END IF;
    RETURN ARRAY(SELECT DISTINCT unnest(@schema@.chain_family(l.child))
                 FROM @schema@.late_operations(p_run_id) o, @schema@.child_link(o.operation_id) AS l(child)
                 WHERE o.tool_name = 'holdfast.task');
END $$;

-- unplanned_operations: the same for operations.
CREATE OR REPLACE FUNCTION @schema@.unplanned_operations(p_run_id uuid, p_tool text)
RETURNS SETOF @schema@.tool_operations
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN QUERY SELECT o.* FROM unnest(@schema@.unplanned_chains(p_run_id, p_tool)) AS c(id),
                                 @schema@.operations_of_chain(c.id) o;
    IF @schema@.has_planned_cleanups(p_run_id, p_tool) THEN
        RETURN QUERY SELECT * FROM @schema@.late_operations(p_run_id);
    END IF;
END $$;

-- request_kind: the kind in planned_cleanups of the calls that may have this digest.
CREATE OR REPLACE FUNCTION @schema@.request_kind(p_digest text) RETURNS text
LANGUAGE sql IMMUTABLE
RETURN 'request ' || hashtext(p_digest)::text;

-- later_cleanups: the subjects in planned_cleanups after a time, oldest first.
CREATE OR REPLACE FUNCTION @schema@.later_cleanups(p_run_id uuid, p_tool text, p_kind text, p_after timestamptz)
RETURNS SETOF text
LANGUAGE sql STABLE AS $$
    SELECT c.subject FROM @schema@.planned_cleanups c
    WHERE c.run_id = p_run_id AND c.tool = p_tool AND c.kind = p_kind AND c.at > p_after ORDER BY c.at, c.subject
$$;

-- planned_summary: as rollback_summary(). It reads again only the listed calls and those that an operator decided.
CREATE OR REPLACE FUNCTION @schema@.planned_summary(p @schema@.rollback_plans) RETURNS jsonb
LANGUAGE plpgsql VOLATILE @plan_batch@ SET enable_bitmapscan = on AS $$
DECLARE
    v_listed bytea[];
BEGIN
    v_listed := ARRAY(SELECT e.key FROM @schema@.planned_effects e
                      WHERE e.run_id = p.run_id AND e.began_at IS NOT NULL AND e.state <> 'omitted'
                      ORDER BY e.began_at DESC, e.settled_at DESC, e.operation_id DESC LIMIT 200);
    RETURN (
        WITH stored AS MATERIALIZED (
            SELECT count(*) AS total, count(*) FILTER (WHERE e.state = 'undone') AS undone,
                   count(*) FILTER (WHERE e.state = 'kept') AS kept, sum(1) FILTER (WHERE e.unconfirmed) AS unconfirmed,
                   array_agg(e.key) FILTER (WHERE e.decided) AS decided
            FROM @schema@.planned_effects e
            WHERE e.run_id = p.run_id AND e.began_at IS NOT NULL AND e.state <> 'omitted'),
        read AS MATERIALIZED (
            SELECT array_position(v_listed, e.key) AS n, e.state AS was,
                   @schema@.describe_call(CASE e.state WHEN 'unsettled' THEN @schema@.rollback_call(o.o)
                                          ELSE o.o END) AS call
            FROM (SELECT unnest(v_listed) UNION SELECT unnest(s.decided) FROM stored s) AS k(key)
            CROSS JOIN LATERAL (SELECT * FROM @schema@.planned_effects x WHERE x.key = k.key OFFSET 0) e
            CROSS JOIN LATERAL (SELECT x FROM @schema@.tool_operations x
                                WHERE x.operation_id = e.call_id OFFSET 0) AS o(o))
        SELECT jsonb_build_object('total', s.total, 'undone', s.undone + r.undone, 'kept', s.kept + r.kept,
                                  'calls', r.calls)
               || jsonb_strip_nulls(jsonb_build_object('unconfirmed', s.unconfirmed,
                      'earlier_links', nullif(p.earlier_links, 0),
                      -- It lists the oldest 20 calls, and whether there are more.
                      'lost_calls', @schema@.forgotten_calls(ARRAY(
                          SELECT c.id::uuid FROM @schema@.later_cleanups(p.run_id, '', 'lost', '-infinity') AS c(id)
                          LIMIT 21))))
        FROM stored s,
             (SELECT count(*) FILTER (WHERE x.call ->> 'state' = 'undone')
                         - count(*) FILTER (WHERE x.was = 'undone') AS undone,
                     count(*) FILTER (WHERE x.call ->> 'state' = 'kept')
                         - count(*) FILTER (WHERE x.was = 'kept') AS kept,
                     coalesce(jsonb_agg(x.call ORDER BY x.n) FILTER (WHERE x.n IS NOT NULL), '[]') AS calls
              FROM read x) r);
END $$;

-- waiting_chains: the chains in which the unfinished rollback of a run may be waiting. Empty while a large one is busy.
CREATE OR REPLACE FUNCTION @schema@.waiting_chains(p_run_id uuid) RETURNS uuid[]
LANGUAGE plpgsql STABLE AS $$
DECLARE
    p @schema@.rollback_plans := (SELECT x FROM @schema@.rollback_plans x WHERE x.run_id = p_run_id);
BEGIN
    IF (p.operations > 1000 AND p.ended_at IS NULL) IS NOT TRUE THEN
        RETURN @schema@.rollback_chains(p_run_id);
    END IF;
    RETURN ARRAY(SELECT coalesce(@schema@.sending_chain(p.waits_for), c.chain) FROM @schema@.planned_chains c
                 WHERE c.run_id = p_run_id AND c.position = p.position AND p.waiting);
END $$;

-- plan_is_sending: sending_undos() for a wide family.
CREATE OR REPLACE FUNCTION @schema@.plan_is_sending(p_run_id uuid, p_recent boolean) RETURNS boolean
LANGUAGE plpgsql STABLE AS $$
DECLARE
    p @schema@.rollback_plans := (SELECT x FROM @schema@.rollback_plans x WHERE x.run_id = p_run_id);
BEGIN
    IF (p.stage IN ('wait', 'undo', 'close') AND p.ended_at IS NULL AND NOT p.has_undos) IS NOT TRUE THEN
        RETURN true;
    END IF;
    RETURN p_recent AND NOT EXISTS (
        SELECT FROM (SELECT * FROM @schema@.tool_operations x WHERE x.operation_id = p.waits_for
                     UNION ALL
                     SELECT * FROM @schema@.tool_operations x WHERE x.compensates = p.waits_for) o
        WHERE @schema@.stalls_rollback(o));
END $$;
