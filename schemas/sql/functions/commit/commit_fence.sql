-- The fencing check of commit_step(). Internal.

-- holds_lease: whether the lease is this owner's, in this epoch, at the time t.
CREATE OR REPLACE FUNCTION @schema@.holds_lease(l @schema@.worker_leases, p_owner text, p_epoch bigint, t timestamptz)
RETURNS boolean LANGUAGE sql IMMUTABLE AS $$
SELECT coalesce(l.owner = p_owner AND l.epoch = p_epoch AND l.expires_at > t, false)
$$;

-- fence_refusal: why a new write to the run is refused; NULL if it is allowed.
CREATE OR REPLACE FUNCTION @schema@.fence_refusal(r @schema@.agent_runs, l @schema@.worker_leases, p_owner text,
    p_epoch bigint, p_revision bigint, t timestamptz) RETURNS text
LANGUAGE sql IMMUTABLE AS $$
SELECT CASE WHEN r.status IS NULL THEN 'lease_lost'
            WHEN p_epoch < r.prev_commit_epoch THEN 'superseded'
            WHEN NOT @schema@.holds_lease(l, p_owner, p_epoch, t) THEN 'lease_lost'
            WHEN r.status <> 'running' THEN 'not_running'
            WHEN p_revision IS DISTINCT FROM r.revision THEN 'revision_conflict' END
$$;

-- is_short_run: whether the run's own row can stand for the history of its success at t; see short_run().
CREATE OR REPLACE FUNCTION @schema@.is_short_run(r @schema@.agent_runs, p_owner text, p_epoch bigint, t timestamptz)
RETURNS boolean LANGUAGE sql STABLE AS $$
SELECT p_epoch = 1 AND r.started_by = p_owner AND t <= r.created_at + @schema@.short_run()
$$;

-- commit_fence: the check of a batch, with one element per item.
-- The caller holds the locks of the leases and runs, and read t after them.
-- The outcomes are those of commit_step(), with `incomplete` and `reused` for the two kinds of `invalid`.
-- Limits and pauses are read once for the batch. may_stay leaves out pauses.
CREATE OR REPLACE FUNCTION @schema@.commit_fence(t timestamptz, p_run_ids uuid[], p_owners text[], p_epochs bigint[],
    p_revisions bigint[], p_commit_ids uuid[], p_digests text[]) RETURNS @schema@.fenced_run[]
LANGUAGE plpgsql VOLATILE AS $$
BEGIN
    RETURN ARRAY(
        SELECT ROW(r.run_id,
            CASE WHEN num_nulls(u.run_id, p_owners[n], p_epochs[n], p_revisions[n], p_commit_ids[n]) > 0 THEN 'incomplete'
                 WHEN b.previous OR b.latest THEN
                     CASE WHEN p_digests[n] IS DISTINCT FROM CASE WHEN b.previous THEN r.prev_commit_digest ELSE r.commit_digest END
                          THEN 'reused' ELSE 'ok' END
                 ELSE @schema@.fence_refusal(r, l, p_owners[n], p_epochs[n], p_revisions[n], t) END,
            CASE WHEN b.previous THEN r.prev_commit_revision WHEN b.latest THEN r.commit_revision ELSE r.revision END,
            l.epoch, l.owner, b.holds, r.tenant_id, r.task_id, r.priority, r.first_run_id, r.prev_run_id IS NOT NULL, r.below_retry,
            r.failures + 1 >= r.max_attempts,
            @schema@.may_stay_live(r.max_attempts, r.deadline, NULL, NULL, NULL, t) AND r.handler <> ALL (ARRAY(
                SELECT m.handler FROM @schema@.handler_limits m WHERE num_nonnulls(m.max_concurrency, m.rate_per_s) > 0)),
            r.handler = ANY (ARRAY(SELECT m.handler FROM @schema@.handler_limits m WHERE m.paused))
                OR r.tenant_id = ANY (ARRAY(SELECT z.tenant_id FROM @schema@.tenant_pauses z WHERE z.paused)),
            r.plain IS NOT TRUE AND EXISTS (SELECT FROM @schema@.event_waits w WHERE w.run_id = r.run_id OFFSET 0),
            @schema@.is_short_run(r, l.owner, l.epoch, t), r.admitted, r.plain, r.lane)::@schema@.fenced_run
        FROM unnest(p_run_ids) WITH ORDINALITY AS u(run_id, n)
        LEFT JOIN @schema@.agent_runs r ON r.run_id = u.run_id
        LEFT JOIN @schema@.worker_leases l ON l.run_id = u.run_id
        -- latest, previous: the item repeats the last write of this epoch, or of the one before.
        CROSS JOIN LATERAL (SELECT @schema@.holds_lease(l, p_owners[n], p_epochs[n], t) AS holds,
                                   r.commit_id = p_commit_ids[n] AND r.commit_epoch = p_epochs[n] AS latest,
                                   r.prev_commit_id = p_commit_ids[n] AND r.prev_commit_epoch = p_epochs[n] AS previous) b
        ORDER BY n);
END $$;

-- fence_problem: an outcome of commit_fence() as a problem (commit_problems.sql); NULL for a repeated write.
CREATE OR REPLACE FUNCTION @schema@.fence_problem(p_outcome text) RETURNS jsonb
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN CASE p_outcome
        WHEN 'ok' THEN NULL
        WHEN 'incomplete' THEN @schema@.commit_problem('invalid', 'a required field is missing')
        WHEN 'reused' THEN @schema@.commit_problem('invalid', 'this commit_id was already applied with different content')
        ELSE jsonb_build_object('outcome', p_outcome) END;
END $$;
