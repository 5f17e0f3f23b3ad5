-- Answers questions about a wide rollback from its plan, without reading the family. Internal.

-- ordered_plan: returns the plan of a run's rollback if it is current and has all effects, or else a row of NULLs.
CREATE OR REPLACE FUNCTION @schema@.ordered_plan(p_run_id uuid) RETURNS @schema@.rollback_plans
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN (SELECT plan_row FROM @schema@.rollback_plans plan_row
            WHERE plan_row.run_id = p_run_id AND plan_row.stage IN ('wait', 'undo', 'close')
              AND (SELECT CASE WHEN rollback_row.ended_at IS NULL
                               THEN plan_row.basis = @schema@.rollback_basis(p_run_id)
                               ELSE plan_row.ended_at = rollback_row.ended_at END
                   FROM @schema@.rollbacks rollback_row WHERE rollback_row.run_id = p_run_id));
END $$;

-- large_plan: returns the run's ordered_plan() if its family is too large to be read whole for an operator, or else
-- NULL.
CREATE OR REPLACE FUNCTION @schema@.large_plan(p_run_id uuid) RETURNS @schema@.rollback_plans
LANGUAGE plpgsql STABLE AS $$
DECLARE
    v_plan @schema@.rollback_plans := @schema@.ordered_plan(p_run_id);
BEGIN
    RETURN CASE WHEN v_plan.operations > 1000 THEN v_plan END;
END $$;

-- plan_is_whole: returns whether the plan p has read everything that the family has.
CREATE OR REPLACE FUNCTION @schema@.plan_is_whole(p @schema@.rollback_plans) RETURNS boolean
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN NOT p.partial AND p.revision = (SELECT run.revision FROM @schema@.agent_runs run
                                           WHERE run.run_id = p.run_id);
END $$;

-- has_planned_cleanups: returns whether the guards of a run's rollback can search planned_cleanups instead of the
-- family. That table then lacks only the late_operations().
-- p_tool is the compensating tool in question. The plan does not know one that only a late undo names.
CREATE OR REPLACE FUNCTION @schema@.has_planned_cleanups(p_run_id uuid, p_tool text) RETURNS boolean
LANGUAGE plpgsql STABLE AS $$
DECLARE
    v_plan @schema@.rollback_plans := @schema@.ordered_plan(p_run_id);
BEGIN
    RETURN (v_plan.ended_at IS NULL
            AND (@schema@.plan_is_whole(v_plan)
                 OR (v_plan.stage <> 'wait' AND p_tool = ANY (v_plan.tools)))) IS TRUE;
END $$;

-- late_operations: returns the operations that a run has made since it requested its wide rollback. The plan lacks
-- them. No index has them either, so this reads the run's own operations, but only if it has gone on.
CREATE OR REPLACE FUNCTION @schema@.late_operations(p_run_id uuid) RETURNS SETOF @schema@.tool_operations
LANGUAGE plpgsql STABLE AS $$
DECLARE
    v_plan  @schema@.rollback_plans := (SELECT plan_row FROM @schema@.rollback_plans plan_row
                                        WHERE plan_row.run_id = p_run_id);
    v_limit timestamptz;
BEGIN
    IF NOT @schema@.plan_is_whole(v_plan) THEN
        v_limit := @schema@.rollback_limit(v_plan.root);
        RETURN QUERY SELECT * FROM @schema@.tool_operations op
                     WHERE op.run_id = p_run_id AND op.created_at > v_limit AND op.compensates IS NULL;
    END IF;
END $$;

-- unplanned_chains: returns the chains of a rollback's family that the guards must search themselves, because
-- planned_cleanups does not cover them. Without a plan, that is the whole family.
CREATE OR REPLACE FUNCTION @schema@.unplanned_chains(p_run_id uuid, p_tool text) RETURNS uuid[]
LANGUAGE plpgsql STABLE AS $$
BEGIN
    IF NOT @schema@.has_planned_cleanups(p_run_id, p_tool) THEN
        RETURN @schema@.chain_family(p_run_id);
    END IF;
    RETURN ARRAY(SELECT DISTINCT unnest(@schema@.chain_family(link.child))
                 FROM @schema@.late_operations(p_run_id) op, @schema@.child_link(op.operation_id) AS link(child)
                 WHERE op.tool_name = 'holdfast.task');
END $$;

-- unplanned_operations: returns the operations of a rollback's family that the guards must search themselves.
CREATE OR REPLACE FUNCTION @schema@.unplanned_operations(p_run_id uuid, p_tool text)
RETURNS SETOF @schema@.tool_operations
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN QUERY SELECT op.* FROM unnest(@schema@.unplanned_chains(p_run_id, p_tool)) AS unplanned(id),
                                  @schema@.operations_of_chain(unplanned.id) op;
    IF @schema@.has_planned_cleanups(p_run_id, p_tool) THEN
        RETURN QUERY SELECT * FROM @schema@.late_operations(p_run_id);
    END IF;
END $$;

-- request_kind: returns the kind under which planned_cleanups lists the calls that may have this digest.
CREATE OR REPLACE FUNCTION @schema@.request_kind(p_digest text) RETURNS text
LANGUAGE sql IMMUTABLE
RETURN 'request ' || hashtext(p_digest)::text;

-- later_cleanups: returns the operations or runs that planned_cleanups lists for a tool and kind after a time, oldest
-- first.
CREATE OR REPLACE FUNCTION @schema@.later_cleanups(p_run_id uuid, p_tool text, p_kind text, p_after timestamptz)
RETURNS SETOF text
LANGUAGE sql STABLE AS $$
    SELECT cleanup.subject FROM @schema@.planned_cleanups cleanup
    WHERE cleanup.run_id = p_run_id AND cleanup.tool = p_tool AND cleanup.kind = p_kind AND cleanup.at > p_after
    ORDER BY cleanup.at, cleanup.subject
$$;

-- planned_summary: returns what rollback_summary() would, from the plan p. It counts the stored states, and corrects
-- the counts by the only calls that it reads again: the listed ones, and those that an operator decided.
CREATE OR REPLACE FUNCTION @schema@.planned_summary(p @schema@.rollback_plans) RETURNS jsonb
LANGUAGE plpgsql VOLATILE @plan_batch@ SET enable_bitmapscan = on AS $$
DECLARE
    v_listed bytea[];
BEGIN
    v_listed := ARRAY(SELECT effect.key FROM @schema@.planned_effects effect
                      WHERE effect.run_id = p.run_id AND effect.began_at IS NOT NULL AND effect.state <> 'omitted'
                      ORDER BY effect.began_at DESC, effect.settled_at DESC, effect.operation_id DESC LIMIT 200);
    RETURN (
        WITH stored AS MATERIALIZED (
            SELECT count(*) AS total, count(*) FILTER (WHERE effect.state = 'undone') AS undone,
                   count(*) FILTER (WHERE effect.state = 'kept') AS kept,
                   sum(1) FILTER (WHERE effect.unconfirmed) AS unconfirmed,
                   array_agg(effect.key) FILTER (WHERE effect.decided) AS decided
            FROM @schema@.planned_effects effect
            WHERE effect.run_id = p.run_id AND effect.began_at IS NOT NULL AND effect.state <> 'omitted'),
        read AS MATERIALIZED (
            SELECT array_position(v_listed, effect.key) AS n, effect.state AS was,
                   @schema@.describe_call(CASE effect.state WHEN 'unsettled' THEN @schema@.rollback_call(its_call.op)
                                          ELSE its_call.op END) AS call
            FROM (SELECT unnest(v_listed) UNION SELECT unnest(counts.decided) FROM stored counts) AS wanted(key)
            CROSS JOIN LATERAL (SELECT * FROM @schema@.planned_effects planned
                                WHERE planned.key = wanted.key OFFSET 0) effect
            CROSS JOIN LATERAL (SELECT ledger_row FROM @schema@.tool_operations ledger_row
                                WHERE ledger_row.operation_id = effect.call_id OFFSET 0) AS its_call(op))
        SELECT jsonb_build_object('total', counts.total, 'undone', counts.undone + correction.undone,
                                  'kept', counts.kept + correction.kept, 'calls', correction.calls)
               || jsonb_strip_nulls(jsonb_build_object('unconfirmed', counts.unconfirmed,
                      'earlier_links', nullif(p.earlier_links, 0),
                      -- It lists the oldest 20 calls, and whether there are more.
                      'lost_calls', @schema@.forgotten_calls(ARRAY(
                          SELECT lost.id::uuid
                          FROM @schema@.later_cleanups(p.run_id, '', 'lost', '-infinity') AS lost(id) LIMIT 21))))
        FROM stored counts,
             (SELECT count(*) FILTER (WHERE entry.call ->> 'state' = 'undone')
                         - count(*) FILTER (WHERE entry.was = 'undone') AS undone,
                     count(*) FILTER (WHERE entry.call ->> 'state' = 'kept')
                         - count(*) FILTER (WHERE entry.was = 'kept') AS kept,
                     coalesce(jsonb_agg(entry.call ORDER BY entry.n) FILTER (WHERE entry.n IS NOT NULL), '[]') AS calls
              FROM read entry) correction);
END $$;

-- waiting_chains: returns the chains in which the unfinished rollback of a run may be waiting. For a large family that
-- is only the chain at which its plan has stopped, or none while the plan is advancing.
CREATE OR REPLACE FUNCTION @schema@.waiting_chains(p_run_id uuid) RETURNS uuid[]
LANGUAGE plpgsql STABLE AS $$
DECLARE
    v_plan @schema@.rollback_plans := (SELECT plan_row FROM @schema@.rollback_plans plan_row
                                       WHERE plan_row.run_id = p_run_id);
BEGIN
    IF (v_plan.operations > 1000 AND v_plan.ended_at IS NULL) IS NOT TRUE THEN
        RETURN @schema@.rollback_chains(p_run_id);
    END IF;
    RETURN ARRAY(SELECT coalesce(@schema@.sending_chain(v_plan.waits_for), planned.chain)
                 FROM @schema@.planned_chains planned
                 WHERE planned.run_id = p_run_id AND planned.position = v_plan.position AND v_plan.waiting);
END $$;
