-- events_delete(p_shards[], p_owner, p_epochs[], p_batches[], p_items[], p_seqs[], p_event_ids[]) → outcomes
--                                                                            interface; worker
-- Removes rows that Kafka has durably: by sequence and UUID both, for sequences repeat after a failover. Not gated: what
-- is published is published. p_items says to which shard of the call (its ordinal) a row belongs. A batch is the number
-- of what was published: relay_positions keeps the highest one of each shard whose rows are gone, by which a relay that
-- finds an older identity in Kafka sees that its memory there is not the latest. NULL: rows found in the result topic by
-- a recovery, which is no batch.
-- It is a number known here or the one after the highest. Only the first batch since the server started may be further on:
-- where a history was lost, Kafka remembers more batches than this database, and they count on from there.
-- Asked again it deletes nothing more and answers deleted with 0: rows that are not there are no error.
--
-- Outcomes per shard: deleted; not_holder (of 'shard:<n>' in that epoch at this moment): its rows stay; busy (somebody has
-- locked its lease, its position or one of its rows): they stay, and are to be offered again. That lock is waited for only for a
-- moment: the other shards of the call are not held up.
-- Errors: 22023 (unequal lengths, more than 10,000 rows, a shard twice or out of range, a batch out of its
-- turn), 25001.
-- Locks: service leases, outbox rows, relay positions. Tables: service_leases, outbox_events, relay_positions, control.
CREATE OR REPLACE FUNCTION @iface@.events_delete(p_shards integer[], p_owner text, p_epochs bigint[], p_batches bigint[],
                                                 p_items integer[], p_seqs bigint[], p_event_ids uuid[])
RETURNS TABLE (item integer, outcome text, deleted integer)
LANGUAGE plpgsql VOLATILE SECURITY DEFINER
SET search_path = pg_catalog, @schema@, pg_temp
SET lock_timeout = '10ms'
@plan_by_key@
AS $$
DECLARE
    v_n       integer;
    v_start   timestamptz := pg_postmaster_start_time();
    v_wrong   text;
    v_leases  record;
    v_held    integer[];
    v_busy    integer[];
    v_deleted integer[];
BEGIN
    v_n := @schema@.shards_check('events_delete', p_shards, p_owner,
        ARRAY[cardinality(p_shards), cardinality(p_epochs), cardinality(p_batches)]);
    PERFORM @schema@.check_group('events_delete', 'rows',
        ARRAY[cardinality(p_seqs), cardinality(p_event_ids), cardinality(p_items)], p_items, v_n, 10000);
    v_leases := @schema@.services_held(p_shards, p_owner, p_epochs);
    v_held := v_leases.held;
    v_busy := v_leases.busy;
    SELECT string_agg(format('batch %s of shard %s, whose last one is %s', i.batch, i.shard, coalesce(q.last_batch, 0)), ', ')
      INTO v_wrong
      FROM unnest(p_shards, p_batches) WITH ORDINALITY i (shard, batch, n)
      LEFT JOIN @schema@.relay_positions q ON q.shard = i.shard
     WHERE i.n = ANY (v_held)
       AND (i.batch < 1 OR i.batch > coalesce(q.last_batch, 0) + 1
                           AND (q.batch_start = v_start OR i.batch > 9007199254740991));
    IF v_wrong IS NOT NULL THEN
        RAISE EXCEPTION 'events_delete: %', v_wrong USING ERRCODE = '22023';
    END IF;
    LOOP
        BEGIN
            -- Each row by its key. Of an outbox that was empty when somebody counted, the planner believes that it stays so, and
            -- would read all of it for the few that are named: an equality gives it that way, these forms of the same do not.
            WITH gone AS (
                DELETE FROM @schema@.outbox_events e
                 USING unnest(p_items, p_seqs, p_event_ids) i (n, seq, event_id)
                 WHERE i.n = ANY (v_held) AND e.shard = ANY (ARRAY[p_shards[i.n]]) AND e.seq BETWEEN i.seq AND i.seq
                   AND e.event_id = ANY (ARRAY[i.event_id])
                RETURNING i.n)
            SELECT array_agg(g.n) INTO v_deleted FROM gone g;
            INSERT INTO @schema@.relay_positions AS q (shard, last_batch, batch_start, updated_at)
            SELECT i.shard, i.batch, v_start, clock_timestamp()
              FROM unnest(p_shards, p_batches) WITH ORDINALITY i (shard, batch, n)
             WHERE i.batch IS NOT NULL AND i.n = ANY (v_held)
               -- A batch that was read before the server started may be evidence of a loss, which failover_compare() has to see.
               AND NOT EXISTS (SELECT FROM @schema@.relay_positions p WHERE p.shard = i.shard AND p.checked_start <> v_start
                                  AND (i.batch > p.last_batch + 1 OR cardinality(array_positions(p_items, i.n::integer))
                                                                     > coalesce(cardinality(array_positions(v_deleted, i.n::integer)), 0)))
             ORDER BY i.shard
                ON CONFLICT (shard) DO UPDATE
               SET last_batch = excluded.last_batch, batch_start = excluded.batch_start, updated_at = excluded.updated_at
             WHERE q.last_batch < excluded.last_batch;
            EXIT;
        EXCEPTION WHEN lock_not_available THEN
            v_busy := v_busy || @schema@.events_busy(p_shards, v_held, p_items, p_seqs);
            v_held := ARRAY(SELECT h FROM unnest(v_held) h WHERE h <> ALL (v_busy));
        END;
    END LOOP;
    FOR k IN 1 .. v_n LOOP
        item := k;
        outcome := CASE WHEN k = ANY (v_held) THEN 'deleted' WHEN k = ANY (v_busy) THEN 'busy' ELSE 'not_holder' END;
        deleted := coalesce(cardinality(array_positions(v_deleted, k)), 0);
        RETURN NEXT;
    END LOOP;
END
$$;

-- events_busy(p_shards, p_held, p_items, p_seqs) → those of p_held of whom somebody has locked a row that is to be deleted, or
-- the position. What is free is locked here, so that the next try does not wait for it.
-- Locks: outbox rows, relay positions. Tables: outbox_events, relay_positions.
CREATE OR REPLACE FUNCTION @schema@.events_busy(p_shards integer[], p_held integer[], p_items integer[], p_seqs bigint[])
RETURNS integer[]
LANGUAGE sql VOLATILE AS $$
    SELECT ARRAY(
        SELECT i.n FROM unnest(p_items, p_seqs) i (n, seq)
         WHERE i.n = ANY (p_held)
           AND EXISTS (SELECT FROM @schema@.outbox_events e WHERE e.shard = p_shards[i.n] AND e.seq = i.seq)
           AND NOT EXISTS (SELECT FROM @schema@.outbox_events e
                            WHERE e.shard = p_shards[i.n] AND e.seq = i.seq FOR UPDATE SKIP LOCKED)
        UNION
        SELECT h FROM unnest(p_held) h
         WHERE EXISTS (SELECT FROM @schema@.relay_positions q WHERE q.shard = p_shards[h])
           AND NOT EXISTS (SELECT FROM @schema@.relay_positions q WHERE q.shard = p_shards[h] FOR UPDATE SKIP LOCKED))
$$;
