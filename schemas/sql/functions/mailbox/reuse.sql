-- An operator's decision about the consumed signals after the cut of a retry: reuse them, or leave them and wait for new ones. Internal.
-- A decision is {signal, run_id, decision}, where run_id is the last run of the task or of a child. A null decision is still open.

-- consumed_signals: by name, the plain signals that a run's task and its children have consumed. nth and at describe the last of them.
-- A retry receives the other kinds again without a decision.
CREATE OR REPLACE FUNCTION @schema@.consumed_signals(p_run_id uuid) RETURNS TABLE (chain uuid, name text, nth bigint, at timestamptz)
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN QUERY
    SELECT n.id, n.name, max(n.nth), max(n.consumed_at)
    FROM (SELECT c.id, s.name, s.consumed_at, s.start IS NULL AS plain,
                 row_number() OVER (PARTITION BY c.id, s.name ORDER BY s.consumed_at, s.seq, s.created_at, s.signal_id) AS nth
          FROM unnest(@schema@.chain_family(p_run_id)) AS c(id), @schema@.chain_of(c.id) AS h(run_id)
          CROSS JOIN LATERAL (SELECT * FROM @schema@.signals x WHERE x.consumed_by = h.run_id OFFSET 0) s
          WHERE s.set_aside IS NULL AND strpos(s.name, '@') = 0) n
    WHERE n.plain GROUP BY n.id, n.name ORDER BY n.id, n.name;
END $$;

-- signal_facts: consumed_signals() for a preview, without those of children whose results are reused.
CREATE OR REPLACE FUNCTION @schema@.signal_facts(p_run_id uuid) RETURNS jsonb
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN (SELECT jsonb_agg(jsonb_build_object('signal', s.name, 'nth', s.nth, 'run_id', r.run_id, 'task_id', r.task_id,
                                                'replays', @schema@.replays_journal(r.run_id)))
            FROM @schema@.consumed_signals(p_run_id) s
            CROSS JOIN LATERAL (SELECT * FROM @schema@.agent_runs x WHERE x.run_id = (SELECT @schema@.last_of_chain(s.chain)) OFFSET 0) r
            WHERE r.run_id = p_run_id OR NOT EXISTS (SELECT FROM @schema@.parent_operations(s.chain) o WHERE @schema@.effect_remains(o)));
END $$;

-- signal_refusal: why the retry of this run needs a decision first; or NULL.
-- Without decisions, the caller has not read the journal. The ledger then shows the cut: the first action that was undone.
-- p_options are those of retry_refusal().
CREATE OR REPLACE FUNCTION @schema@.signal_refusal(r @schema@.agent_runs, p_options jsonb) RETURNS text
LANGUAGE plpgsql STABLE AS $$
DECLARE
    v_named  jsonb := coalesce(p_options -> 'signals', '[]');
    v_resume boolean := p_options @> '{"resume": true}';
    v_name   text;
BEGIN
    IF jsonb_typeof(p_options -> 'decisions') = 'array' THEN
        SELECT min(d ->> 'signal') INTO v_name FROM jsonb_array_elements(p_options -> 'decisions') d
        WHERE d ->> 'decision' IS NULL AND NOT v_named ? (d ->> 'signal');
    ELSE
        SELECT min(s.name) INTO v_name FROM @schema@.consumed_signals(r.run_id) s
        WHERE NOT v_named ? s.name AND (
              (s.chain = r.first_run_id AND NOT v_resume AND NOT @schema@.replays_journal(r.run_id))
           OR EXISTS (SELECT FROM @schema@.operations_of_chain(s.chain) o
                      WHERE o.created_at < s.at AND o.operation_id IN (
                          SELECT unnest(@schema@.undone_operations(@schema@.chain_family(r.run_id), true)))));
    END IF;
    IF v_name IS NOT NULL AND p_options @> '{"is_record": true}' THEN
        RETURN format('the signal %1$s was consumed after the cut; retry with "reuse_signals": ["%1$s"] to receive it '
                      'again, or with "leave_signals": ["%1$s"] to wait for a new one. From an SDK, use '
                      '`holdfast retry` instead, which decides about signal:%1$s', v_name);
    END IF;
    RETURN CASE WHEN v_name IS NOT NULL THEN format('the signal %1$s was consumed after the cut; retry with --reuse signal:%1$s to receive it '
                                                    'again, or with --leave signal:%1$s to wait for a new one', v_name) END;
END $$;

-- signal_decisions: the decisions of a record that reuses the signals p_names. Only those after the cut are rewound, so
-- the record need not know where it is.
CREATE OR REPLACE FUNCTION @schema@.signal_decisions(p_run_id uuid, p_names jsonb) RETURNS jsonb
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN (SELECT coalesce(jsonb_agg(s || '{"decision": "reuse"}'), '[]')
            FROM jsonb_array_elements(@schema@.signal_facts(p_run_id)) s WHERE p_names ? (s ->> 'signal'));
END $$;

-- decide_signals: stores the decisions for rewind_signals(), before the retry of this run is created. Its task is locked. Locks: runs.
CREATE OR REPLACE FUNCTION @schema@.decide_signals(p_run_id uuid, p_decisions jsonb) RETURNS void
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    v_family uuid[];
    d        record;
BEGIN
    FOR d IN SELECT x.run_id, array_agg(x.signal) FILTER (WHERE x.decision = 'reuse') AS names
             FROM jsonb_to_recordset(p_decisions) AS x(signal text, run_id uuid, decision text) WHERE x.signal IS NOT NULL GROUP BY 1 ORDER BY 1
    LOOP
        v_family := coalesce(v_family, @schema@.chain_family(p_run_id));
        UPDATE @schema@.agent_runs r SET reused_signals = d.names WHERE r.run_id = d.run_id AND r.first_run_id = ANY (v_family);
        IF NOT FOUND THEN
            RAISE EXCEPTION 'retry: a decision must name a signal of the task or its children' USING ERRCODE = '22023';
        END IF;
    END LOOP;
END $$;
