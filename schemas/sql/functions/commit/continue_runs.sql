-- The part of commit_step() that replaces a run with its next link. Internal.
-- p_next has one element per item: NULL, or {run_id, input, checkpoint} with the values encrypted for that run.
-- It also has drop_earlier if the input repeats those of the earlier links, as a chat's does.

-- lock_continuing_tasks: a task's lock precedes those of its lease and run, and protects its active run.
CREATE OR REPLACE FUNCTION @schema@.lock_continuing_tasks(p_run_ids uuid[], p_next jsonb[]) RETURNS void
LANGUAGE plpgsql VOLATILE AS $$
BEGIN
    PERFORM 1 FROM unnest(p_run_ids, p_next) AS u(run_id, next)
    CROSS JOIN LATERAL (SELECT x.tenant_id, x.task_id FROM @schema@.agent_runs x WHERE x.run_id = u.run_id OFFSET 0) r
    JOIN @schema@.agent_tasks k ON k.tenant_id = ANY (ARRAY[r.tenant_id]) AND k.task_id = r.task_id
    WHERE u.next IS NOT NULL ORDER BY k.tenant_id || '', k.task_id FOR NO KEY UPDATE OF k;
END $$;

-- continuation_problems: see commit_problems.sql.
CREATE OR REPLACE FUNCTION @schema@.continuation_problems(p_problems jsonb[], p_finish text[], p_next jsonb[], p_max_bytes integer,
    p_run_ids uuid[])
RETURNS jsonb[] LANGUAGE plpgsql STABLE AS $$
BEGIN
    FOR n IN 1 .. cardinality(p_finish) LOOP
        CONTINUE WHEN p_next[n] IS NULL OR p_problems[n] IS NOT NULL;
        p_problems[n] := @schema@.commit_problem('invalid', CASE
            WHEN p_finish[n] IS NULL THEN 'only a run that ends can continue'
            WHEN (SELECT f.batch_size > 0 FROM @schema@.flow_runs f WHERE f.run_id = p_run_ids[n]) THEN 'a batch cannot continue as new'
            WHEN (SELECT r.entity_key IS NOT NULL FROM @schema@.agent_runs r WHERE r.run_id = p_run_ids[n])
                THEN 'an entity cannot continue as new; return the next state'
            WHEN @schema@.as_uuid(p_next[n] ->> 'run_id') IS NULL OR jsonb_typeof(p_next[n] -> 'input') IS DISTINCT FROM 'object'
                THEN 'the next run needs an ID, and an object as its input'
            WHEN pg_column_size(p_next[n] -> 'input') > p_max_bytes THEN 'the input is larger than ' || p_max_bytes || ' bytes' END);
    END LOOP;
    RETURN p_problems;
END $$;

-- drop_earlier_input: removes the input of the link before p_link, unless that is the submission's. p_link keeps its own for one more
-- link, because a reader may just have taken it for the current one. Rows that a purge or rekey has locked are left to retention.
CREATE OR REPLACE FUNCTION @schema@.drop_earlier_input(p_link uuid) RETURNS void
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    v_earlier uuid := (SELECT r.first_run_id FROM @schema@.agent_runs r
                       WHERE r.run_id = (SELECT k.continued_from FROM @schema@.run_links k WHERE k.run_id = p_link));
    v_runs    uuid[];
BEGIN
    IF @schema@.is_later_link(v_earlier) THEN
        v_runs := ARRAY(SELECT x.run_id FROM @schema@.run_data x
                        WHERE x.run_id = ANY (ARRAY(SELECT * FROM @schema@.chain_of(v_earlier)))
                        FOR NO KEY UPDATE SKIP LOCKED);
        UPDATE @schema@.run_data d SET input = '{"$dropped": true}' WHERE d.run_id = ANY (v_runs);
        PERFORM @schema@.release_input_parts(v_runs);
    END IF;
END $$;

-- continue_runs: creates the next run of each item of p_ended that has one, and hands it everything that belongs to the task.
-- Called before commit_endings(), which then finds no parent to notify and no concurrency slot to free.
-- close_mailboxes() then passes on the signals that name the old run.
CREATE OR REPLACE FUNCTION @schema@.continue_runs(t timestamptz, p_ended integer[], p_run_ids uuid[], p_next jsonb[]) RETURNS void
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    n       integer;
    v_next  uuid;
    v_input jsonb;
    v_parts jsonb;
    r       @schema@.agent_runs;
    v_run   @schema@.new_run;
BEGIN
    FOREACH n IN ARRAY p_ended LOOP
        CONTINUE WHEN p_next[n] IS NULL;
        v_next := p_next[n] ->> 'run_id';
        UPDATE @schema@.agent_runs x SET continued_as = v_next WHERE x.run_id = p_run_ids[n] RETURNING * INTO r;
        v_input := p_next[n] -> 'input';
        v_parts := NULL;
        IF p_next[n] ? 'drop_earlier' THEN
            -- commit_endings() needs this row, and a rekey that held it would wait for the parts.
            PERFORM FROM @schema@.run_data x WHERE x.run_id = r.run_id FOR NO KEY UPDATE;
            SELECT * INTO v_input, v_parts FROM @schema@.split_input(@schema@.origin_of(r.first_run_id), v_input);
        END IF;
        v_run := @schema@.run_after(r.run_id, v_next, jsonb_build_object('continued_from', r.run_id), v_input);
        -- It begins a chain of its own, and its input is not the source's record.
        v_run.first_run_id := NULL;
        v_run.prev_run_id := NULL;
        v_run.kafka_record := NULL;
        PERFORM @schema@.create_runs(t, ARRAY[v_run]);
        IF v_parts IS NOT NULL THEN
            UPDATE @schema@.run_data x SET input_parts = v_parts WHERE x.run_id = v_next;
        END IF;
        IF p_next[n] ? 'drop_earlier' THEN
            PERFORM @schema@.drop_earlier_input(r.first_run_id);
        END IF;
        IF p_next[n] ? 'checkpoint' THEN
            UPDATE @schema@.agent_runs x SET checkpoint = p_next[n] -> 'checkpoint' WHERE x.run_id = v_next;
        END IF;
        IF r.below_retry THEN
            UPDATE @schema@.agent_runs x SET below_retry = true WHERE x.run_id = v_next;
        END IF;
        INSERT INTO @schema@.run_links (run_id, continued_from, origin_run_id, origin_at, link)
        SELECT v_next, r.run_id, coalesce(k.origin_run_id, f.run_id), coalesce(k.origin_at, f.created_at), coalesce(k.link, 1) + 1
        FROM @schema@.agent_runs f LEFT JOIN @schema@.run_links k ON k.run_id = f.run_id WHERE f.run_id = r.first_run_id;

        WITH keeps_key AS (
            INSERT INTO @schema@.flow_runs (run_id, position, at, key, state, tenant_id, handler)
            SELECT v_next, f.position, t, f.key, 'charged', f.tenant_id, f.handler FROM @schema@.flow_runs f WHERE f.run_id = r.run_id)
        UPDATE @schema@.keyed_runs k SET run_id = v_next WHERE k.run_id = r.run_id;
        -- An operation that has, or is about to get, the result of an earlier run of this link stays with that run.
        UPDATE @schema@.child_runs c SET run_id = v_next
        WHERE c.run_id = ANY (ARRAY(SELECT * FROM @schema@.chain_of(r.first_run_id)))
          AND (c.run_id = r.run_id
               OR (SELECT o.status = 'failed_final' FROM @schema@.tool_operations o WHERE o.operation_id = c.operation_id));
    END LOOP;
END $$;

-- note_large_history: records that a locked run's history has passed 24 MiB. True only the first time.
CREATE OR REPLACE FUNCTION @schema@.note_large_history(t timestamptz, p_run_id uuid) RETURNS boolean
LANGUAGE plpgsql VOLATILE AS $$
BEGIN
    UPDATE @schema@.run_data d SET history_warned_at = t WHERE d.run_id = p_run_id AND d.history_warned_at IS NULL;
    RETURN FOUND;
END $$;
