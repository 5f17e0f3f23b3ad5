-- Finds cleanup that an earlier run did, and that a deploy has since replaced with an undo, rollback_on or a failure hook. Internal.

-- forgotten_work: a step, call, child or message that one of p_runs recorded, and that a retry has forgotten and not done again; or NULL.
-- The journal of the chain must not be encrypted. See schemas/messages/journal.h for the rewinds.
CREATE OR REPLACE FUNCTION @schema@.forgotten_work(p_chain uuid, p_runs uuid[]) RETURNS text
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN (
        WITH entries AS (
            SELECT r.run_id, r.created_at, e.value - 'value' AS entry, row_number() OVER (ORDER BY r.created_at, j.revision, e.ordinality) AS n
            FROM @schema@.runs_of_chains(ARRAY[p_chain]) r
            CROSS JOIN LATERAL (SELECT * FROM @schema@.run_journal x WHERE x.run_id = r.run_id OFFSET 0) j
            CROSS JOIN LATERAL jsonb_array_elements(j.entries) WITH ORDINALITY e
            WHERE jsonb_typeof(e.value) = 'object'),
        resets AS MATERIALIZED (
            SELECT c.n, c.entry,
                   CASE WHEN c.entry ? 'signal' THEN 0
                        ELSE (SELECT min(s.n) FROM entries s
                              WHERE c.entry -> 'steps' ? (s.entry ->> 'name') OR c.entry -> 'undone' ? (s.entry ->> 'name')) END AS back_to
            FROM entries c WHERE c.entry ->> 'type' IN ('reset', 'rewind'))
        SELECT w.name
        FROM (SELECT DISTINCT ON (1) e.entry ->> 'name' AS name, e.* FROM entries e ORDER BY 1, e.n DESC) w
        WHERE w.run_id = ANY (p_runs) AND NOT w.entry ? 'error'
          AND (w.entry ->> 'type' = 'response' -- a step without a result, which no retry keeps
               OR (w.entry ->> 'kind' IN ('step', 'call', 'child', 'event')
                   AND (w.created_at < (SELECT @schema@.fresh_since(p_chain))
                        OR EXISTS (SELECT FROM resets c
                                   WHERE c.n > w.n AND (c.back_to <= w.n OR c.entry -> 'names' ? w.name OR c.entry ->> 'unguard' = w.name)))))
        ORDER BY w.n DESC LIMIT 1);
END $$;

-- skipped_work: describes work that a chain's earlier runs did, and its last run has left out; or NULL. Only runs that ended after
-- p_since count. With p_unverified, so does a journal that the last run has not replayed, or that is encrypted and that no
-- pod has compared.
CREATE OR REPLACE FUNCTION @schema@.skipped_work(p_chain uuid, p_since timestamptz, p_unverified boolean) RETURNS text
LANGUAGE plpgsql STABLE AS $$
DECLARE
    v_last uuid := @schema@.last_of_chain(p_chain);
    v_runs uuid[] := ARRAY(SELECT x.run_id FROM @schema@.runs_of_chains(ARRAY[p_chain]) x WHERE x.run_id <> v_last AND x.updated_at > p_since);
    r      @schema@.agent_runs;
BEGIN
    IF v_runs = '{}' THEN
        RETURN NULL;
    END IF;
    SELECT * INTO r FROM @schema@.agent_runs x WHERE x.run_id = v_last;
    IF EXISTS (SELECT FROM @schema@.chain_of(p_chain) AS h(run_id)
               CROSS JOIN LATERAL (SELECT x.entries FROM @schema@.run_journal x WHERE x.run_id = h.run_id OFFSET 0) j
               WHERE jsonb_typeof(j.entries) <> 'array') THEN
        IF r.skips_work THEN
            RETURN 'work that the retry has left out';
        ELSIF p_unverified AND (r.skips_work IS NULL OR r.diverged OR @schema@.last_journal_revision(v_last) = 0
                                OR p_since < @schema@.fresh_since(p_chain)) THEN
            RETURN 'its steps, which are encrypted,';
        END IF;
    ELSIF @schema@.has_journal(p_chain) THEN
        RETURN coalesce('"' || left(@schema@.forgotten_work(p_chain, v_runs), 64) || '"',
                        CASE WHEN p_unverified AND (r.diverged OR @schema@.last_journal_revision(v_last) = 0)
                             THEN 'work that the retry has not replayed' END);
    END IF;
    RETURN (SELECT '"' || x.step_id || '"' FROM @schema@.unreached_effects(r, '{}') x WHERE x.created_at > p_since LIMIT 1);
END $$;

-- skipped_in_family: the skipped_work() of a run's chain, or of one above or below it.
CREATE OR REPLACE FUNCTION @schema@.skipped_in_family(p_run_id uuid, p_since timestamptz, p_unverified boolean) RETURNS text
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN (SELECT w.work FROM (SELECT unnest(@schema@.chain_family(p_run_id)) UNION SELECT @schema@.chain_ancestry(p_run_id)) AS c(id),
                               @schema@.skipped_work(c.id, p_since, p_unverified) AS w(work)
            WHERE w.work IS NOT NULL LIMIT 1);
END $$;

-- undo_was_added: whether the operation is an undo that a retry has added to the work of an earlier run.
CREATE OR REPLACE FUNCTION @schema@.undo_was_added(o @schema@.tool_operations, p_began timestamptz) RETURNS boolean
LANGUAGE plpgsql STABLE AS $$
BEGIN
    IF o.tool_name <> 'holdfast.undo' OR o.created_at <= p_began THEN
        RETURN false;
    ELSIF o.declaration ? 'call' THEN
        RETURN EXISTS (SELECT FROM @schema@.undone_call(o) c, @schema@.same_effect(c) x
                       WHERE x.adopted_from IS NULL AND x.status = 'succeeded'
                         AND NOT EXISTS (SELECT FROM @schema@.tool_operations u WHERE u.run_id = x.run_id AND u.step_id = x.step_id || '.undo' OFFSET 0));
    END IF;
    RETURN (SELECT r.created_at > p_began FROM @schema@.agent_runs r WHERE r.run_id = o.run_id);
END $$;

-- rollback_was_added: whether the rollback is automatic, although an earlier run of another build failed after p_since without one.
CREATE OR REPLACE FUNCTION @schema@.rollback_was_added(b @schema@.rollbacks, p_since timestamptz) RETURNS boolean
LANGUAGE plpgsql STABLE AS $$
DECLARE
    v_chain uuid := (SELECT r.first_run_id FROM @schema@.agent_runs r WHERE r.run_id = b.run_id);
BEGIN
    IF b.requested_by IS NOT NULL OR (v_chain <> b.run_id) IS NOT TRUE THEN
        RETURN false;
    END IF;
    RETURN EXISTS (SELECT FROM @schema@.runs_of_chains(ARRAY[v_chain]) r
                   WHERE CASE WHEN r.run_id <> b.run_id AND r.status = 'failed' AND r.updated_at > p_since
                              THEN NOT @schema@.failed_by_divergence(r.run_id)
                                   AND NOT EXISTS (SELECT FROM @schema@.rollbacks x WHERE x.run_id = r.run_id OFFSET 0)
                                   AND (@schema@.run_build(r.run_id, 'infinity', NULL) = @schema@.run_build(b.run_id, 'infinity', NULL)) IS NOT TRUE END);
END $$;

-- removed_cleanup: for an effect that a rollback has chosen, the skipped_work() of its tasks and their parents, if the code that
-- caused the effect did not leave it to a rollback; otherwise NULL.
CREATE OR REPLACE FUNCTION @schema@.removed_cleanup(o @schema@.tool_operations) RETURNS text
LANGUAGE plpgsql STABLE AS $$
DECLARE
    v_began timestamptz := @schema@.effect_time(o);
    v_added boolean := @schema@.undo_was_added(o, v_began);
    v_run   uuid := @schema@.choosing_rollback(o);
    b       @schema@.rollbacks;
BEGIN
    SELECT * INTO b FROM @schema@.rollbacks x WHERE x.run_id = v_run;
    IF NOT v_added AND NOT @schema@.rollback_was_added(b, v_began) THEN
        RETURN NULL;
    END IF;
    -- With rollback_on = cancel, a failure without a rollback does not show that the option is new.
    RETURN @schema@.skipped_in_family(v_run, v_began, v_added OR b.reason <> 'rollback_on = cancel');
END $$;

-- hook_replaces_cleanup: whether a failed retry or a related task has left out work, after an earlier run failed without a hook.
-- That work may be the cleanup that the hook now does.
DROP FUNCTION IF EXISTS @schema@.cleanup_before_hook;
CREATE OR REPLACE FUNCTION @schema@.hook_replaces_cleanup(p_failed uuid) RETURNS boolean
LANGUAGE plpgsql STABLE AS $$
DECLARE
    v_chain uuid := (SELECT r.first_run_id FROM @schema@.agent_runs r WHERE r.run_id = p_failed);
    v_since timestamptz;
BEGIN
    SELECT min(r.created_at) INTO v_since FROM @schema@.runs_of_chains(ARRAY[v_chain]) r
    WHERE CASE WHEN r.status = 'failed' AND r.has_hook IS NOT TRUE
               THEN r.created_at >= (SELECT @schema@.fresh_since(v_chain)) AND @schema@.has_begun_work(v_chain, r.run_id) END;
    IF v_since IS NULL THEN
        RETURN false;
    END IF;
    RETURN @schema@.skipped_in_family(p_failed, v_since, true) IS NOT NULL;
END $$;
