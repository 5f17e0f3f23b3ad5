-- commit_fence: the fencing check of commit_step(), with one array element per item. Internal.
-- The caller holds the locks of the leases and runs, and read t after them.
--   o_outcomes, o_details  as in commit_step()
--   o_writes       the item is ok and has not been applied yet
--   o_holds        the caller's lease is valid
--   o_revisions    the stored revision; for a repeated write, the one that it produced
--   o_last_attempt another failure ends the run
CREATE OR REPLACE FUNCTION @schema@.commit_fence(t timestamptz, p_run_ids uuid[], p_owners text[], p_epochs bigint[],
    p_revisions bigint[], p_commit_ids uuid[], p_digests text[],
    OUT o_outcomes text[], OUT o_details text[], OUT o_writes boolean[], OUT o_holds boolean[], OUT o_revisions bigint[],
    OUT o_epochs bigint[], OUT o_owners text[], OUT o_priorities integer[], OUT o_last_attempt boolean[], OUT o_may_stay boolean[],
    OUT o_paused boolean[])
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    b record;
    n integer := 0;
BEGIN
    FOR b IN
        SELECT r.status, r.revision, r.priority, r.failures + 1 >= r.max_attempts AS last_attempt,
               @schema@.may_stay_live(r.max_attempts, r.deadline, m.paused OR z.paused, m.max_concurrency, m.rate_per_s, t) AS may_stay,
               m.paused OR z.paused AS paused,
               r.commit_id, r.commit_epoch, r.commit_revision, r.commit_digest,
               r.prev_commit_id, r.prev_commit_epoch, r.prev_commit_revision, r.prev_commit_digest, l.owner, l.epoch, l.expires_at
        FROM unnest(p_run_ids) AS u(run_id)
        LEFT JOIN @schema@.agent_runs r ON r.run_id = u.run_id
        LEFT JOIN @schema@.worker_leases l ON l.run_id = u.run_id
        LEFT JOIN @schema@.handler_limits m ON m.handler = r.handler
        LEFT JOIN @schema@.tenant_pauses z ON z.tenant_id = r.tenant_id
    LOOP
        n := n + 1;
        o_holds[n] := coalesce(b.owner = p_owners[n] AND b.epoch = p_epochs[n] AND b.expires_at > t, false);
        o_writes[n] := false;
        o_revisions[n] := b.revision;
        IF b.prev_commit_id = p_commit_ids[n] AND b.prev_commit_epoch = p_epochs[n] THEN
            b.commit_id := b.prev_commit_id;
            b.commit_epoch := b.prev_commit_epoch;
            b.commit_revision := b.prev_commit_revision;
            b.commit_digest := b.prev_commit_digest;
        END IF;
        IF num_nulls(p_run_ids[n], p_owners[n], p_epochs[n], p_revisions[n], p_commit_ids[n]) > 0 THEN
            o_outcomes[n] := 'invalid';
            o_details[n] := 'a required field is missing';
        ELSIF b.commit_id = p_commit_ids[n] AND b.commit_epoch = p_epochs[n] THEN
            o_outcomes[n] := 'ok';
            o_revisions[n] := b.commit_revision;
            IF b.commit_digest IS DISTINCT FROM p_digests[n] THEN
                o_outcomes[n] := 'invalid';
                o_details[n] := 'this commit_id was already applied with different content';
            END IF;
        ELSE
            o_outcomes[n] := CASE WHEN b.status IS NULL THEN 'lease_lost'
                                  WHEN p_epochs[n] < b.prev_commit_epoch THEN 'superseded'
                                  WHEN NOT o_holds[n] THEN 'lease_lost'
                                  WHEN b.status <> 'running' THEN 'not_running'
                                  WHEN p_revisions[n] <> b.revision THEN 'revision_conflict'
                                  ELSE 'ok' END;
            o_writes[n] := o_outcomes[n] = 'ok';
        END IF;
        o_epochs[n] := b.epoch;
        o_owners[n] := b.owner;
        o_priorities[n] := b.priority;
        o_last_attempt[n] := b.last_attempt;
        o_may_stay[n] := b.may_stay;
        o_paused[n] := b.paused;
    END LOOP;
END $$;
