-- The reasons for which commit_step() refuses the content of a write. Internal; these functions write nothing.
-- A problem is {"outcome", "detail"} with an optional "code". Functions that take p_problems, which has one element per item,
-- return it with their findings added for the items that had none.

CREATE OR REPLACE FUNCTION @schema@.commit_problem(p_outcome text, p_detail text) RETURNS jsonb
LANGUAGE plpgsql IMMUTABLE STRICT AS $$
BEGIN
    RETURN jsonb_build_object('outcome', p_outcome, 'detail', p_detail);
END $$;

-- decision_problem: checks an item's own fields. p_has_waits: it names operations to wait for.
CREATE OR REPLACE FUNCTION @schema@.decision_problem(p_finish text, p_retry_ms bigint, p_wait_mode text, p_wait_signal text,
    p_wait_until timestamptz, p_wait_ms bigint, p_has_waits boolean, p_checkpoint_bytes integer, p_journal_bytes integer,
    p_output_bytes integer, p_max_body_bytes integer, p_max_output_bytes integer) RETURNS jsonb
LANGUAGE plpgsql STABLE AS $$
DECLARE
    v_century_ms constant bigint := 3155760000000;
BEGIN
    RETURN @schema@.commit_problem('invalid', CASE
        WHEN p_finish NOT IN ('succeeded', 'failed') THEN 'finish must be succeeded or failed'
        WHEN num_nonnulls(p_finish, p_retry_ms) + sign(num_nonnulls(p_wait_mode, p_wait_signal, p_wait_until, p_wait_ms)) > 1
            THEN 'finish, wait and retry cannot be combined'
        WHEN p_wait_until IS NOT NULL AND p_wait_ms IS NOT NULL THEN 'a wait cannot have both an end time and a duration'
        WHEN p_wait_ms NOT BETWEEN 0 AND v_century_ms THEN 'the wait must be between 0 and 100 years'
        WHEN NOT isfinite(p_wait_until) THEN 'the end of a wait must be finite, not ' || p_wait_until
        WHEN p_retry_ms NOT BETWEEN 0 AND v_century_ms THEN 'the retry delay must be between 0 and 100 years'
        WHEN p_wait_mode NOT IN ('all', 'any', 'none') THEN 'wait_mode must be all, any or none'
        WHEN p_wait_mode IN ('all', 'any') AND NOT p_has_waits THEN 'a wait for operations must name at least one'
        WHEN coalesce(p_wait_mode, 'none') = 'none' AND p_has_waits THEN 'waiting for operations needs wait_mode all or any'
        WHEN p_wait_mode = 'none' AND num_nonnulls(p_wait_signal, p_wait_until, p_wait_ms) = 0
            THEN 'a wait needs an operation, a signal or a time'
        WHEN p_checkpoint_bytes > p_max_body_bytes THEN 'the checkpoint is larger than ' || p_max_body_bytes || ' bytes'
        WHEN p_journal_bytes > p_max_body_bytes THEN 'the journal entries are larger than ' || p_max_body_bytes || ' bytes'
        WHEN p_output_bytes > p_max_output_bytes THEN 'the output is larger than ' || p_max_output_bytes || ' bytes' END);
END $$;

-- decision_problems: decision_problem() for each item that could have one.
CREATE OR REPLACE FUNCTION @schema@.decision_problems(p_control @schema@.control, p_finish text[], p_retry_ms bigint[],
    p_wait_mode text[], p_wait_signal text[], p_wait_until timestamptz[], p_wait_ms bigint[], p_w_item integer[],
    p_checkpoints jsonb[], p_journals jsonb[], p_outputs jsonb[]) RETURNS jsonb[]
LANGUAGE plpgsql STABLE AS $$
DECLARE
    v_problems jsonb[];
BEGIN
    FOR n IN 1 .. cardinality(p_finish) LOOP
        IF num_nonnulls(p_wait_mode[n], p_wait_signal[n], p_wait_until[n], p_wait_ms[n], p_retry_ms[n]) > 0
           OR p_finish[n] NOT IN ('succeeded', 'failed') OR pg_column_size(p_outputs[n]) > p_control.max_output_bytes
           OR greatest(pg_column_size(p_checkpoints[n]), pg_column_size(p_journals[n])) > p_control.max_body_bytes
           OR n = ANY (p_w_item) THEN
            v_problems[n] := @schema@.decision_problem(p_finish[n], p_retry_ms[n], p_wait_mode[n], p_wait_signal[n],
                p_wait_until[n], p_wait_ms[n], n = ANY (p_w_item), pg_column_size(p_checkpoints[n]),
                -- An SDK checks a step's result before encryption, which adds a third.
                CASE WHEN p_journals[n] ? '$sealed' AND jsonb_typeof(p_journals[n]) = 'object'
                     THEN pg_column_size(p_journals[n]) / 4 * 3 ELSE pg_column_size(p_journals[n]) END,
                pg_column_size(p_outputs[n]), p_control.max_body_bytes, p_control.max_output_bytes);
        END IF;
    END LOOP;
    RETURN v_problems;
END $$;

-- foreign_operations: each of p_ids must be an operation of its item's run, or one of the item's intents p_new_ids.
CREATE OR REPLACE FUNCTION @schema@.foreign_operations(p_problems jsonb[], p_verb text, p_run_ids uuid[], p_items integer[],
    p_ids text[], p_new_items integer[], p_new_ids text[]) RETURNS jsonb[]
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    x record;
BEGIN
    FOR x IN
        SELECT u.item, u.id
        FROM (SELECT * FROM unnest(p_items, p_ids)
              EXCEPT SELECT * FROM unnest(p_new_items, p_new_ids) AS n(item, id) WHERE n.id IS NOT NULL) AS u(item, id)
        WHERE (SELECT o.run_id FROM @schema@.tool_operations o WHERE o.operation_id = u.id) = p_run_ids[u.item] IS NOT TRUE
        ORDER BY u.id
    LOOP
        p_problems[x.item] := coalesce(p_problems[x.item], @schema@.commit_problem('invalid',
            p_verb || ' ' || coalesce(x.id, 'NULL') || ', which is not an operation of this run'));
    END LOOP;
    RETURN p_problems;
END $$;

CREATE OR REPLACE FUNCTION @schema@.event_problems(p_problems jsonb[], p_items integer[], p_types text[], p_bodies jsonb[],
    p_max_bytes integer) RETURNS jsonb[]
LANGUAGE plpgsql STABLE AS $$
BEGIN
    FOR n IN 1 .. cardinality(p_items) LOOP
        p_problems[p_items[n]] := coalesce(p_problems[p_items[n]], CASE
            WHEN coalesce(p_types[n], '') = '' OR p_types[n] ~* '^(run|operation|submission)\.' OR p_bodies[n] IS NULL
                THEN @schema@.commit_problem('invalid', 'missing body, or empty or reserved event type: ' || coalesce(p_types[n], 'NULL'))
            WHEN @schema@.json_bytes(p_bodies[n]) > p_max_bytes
                THEN @schema@.commit_problem('event_too_large',
                         'the event has ' || @schema@.json_bytes(p_bodies[n]) || ' bytes; the limit is ' || p_max_bytes) END);
    END LOOP;
    RETURN p_problems;
END $$;

-- open_operation_problems: a run cannot succeed while an operation is unsent, or unsettled and not detached.
CREATE OR REPLACE FUNCTION @schema@.open_operation_problems(p_problems jsonb[], p_run_ids uuid[], p_finish text[],
    p_intents @schema@.intent[], p_d_items integer[], p_d_ids text[]) RETURNS jsonb[]
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    v_replaced text[] := ARRAY(SELECT unnest(i.replaces) FROM unnest(p_intents) i);
    v_calling  integer[] := ARRAY(SELECT i.item FROM unnest(p_intents) i
                                  WHERE NOT i.registered AND i.adopted IS NULL AND i.tool <> 'holdfast.undo');
    n          integer;
BEGIN
    FOREACH n IN ARRAY array_positions(p_finish, 'succeeded') LOOP
        CONTINUE WHEN p_problems[n] IS NOT NULL;
        p_problems[n] := @schema@.commit_problem('open_operations', coalesce(
            (SELECT string_agg(o.operation_id, ' ' ORDER BY o.operation_id)
             FROM (SELECT * FROM @schema@.tool_operations x WHERE x.run_id = p_run_ids[n] OFFSET 0) o
             WHERE o.operation_id <> ALL (v_replaced)
               AND (o.status = 'prepared' OR (o.status = 'unknown' AND o.attempts = o.attempts_not_sent)
                    OR (o.status IN ('dispatching', 'unknown') AND NOT o.detached
                        AND o.operation_id NOT IN (SELECT p_d_ids[d] FROM unnest(array_positions(p_d_items, n)) d)))),
            CASE WHEN n = ANY (v_calling) THEN 'an intent of this commit' END));
    END LOOP;
    RETURN p_problems;
END $$;
