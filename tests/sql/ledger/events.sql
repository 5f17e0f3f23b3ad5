-- The relay's functions: read in order, delete by sequence and UUID, position, barrier.
\ir fixture.inc

CREATE FUNCTION probe.event(p_shard integer, p_seq bigint) RETURNS uuid LANGUAGE sql AS $$
    INSERT INTO holdfast.outbox_events (seq, event_id, shard, tenant_id, task_id, type, timeline, at, body)
    VALUES (p_seq, probe.uuid(p_seq::integer), p_shard, 'default', 't', 'x', 1, clock_timestamp(), '{}') RETURNING event_id
$$;
CREATE FUNCTION probe.read(p_owner text, p_epoch bigint, p_after bigint, p_limit integer DEFAULT 100) RETURNS text
LANGUAGE sql AS $$
    SELECT coalesce(string_agg(outcome || coalesce(seq::text, ''), ' ' ORDER BY seq), '')
      FROM holdfast_v1.events_read('{2}', p_owner, ARRAY[p_epoch], ARRAY[p_after], ARRAY[p_limit])
$$;
CREATE FUNCTION probe.delete(p_owner text, p_epoch bigint, p_batch bigint, p_seqs bigint[], p_ids integer[]) RETURNS text
LANGUAGE sql AS $$
    SELECT outcome || ' ' || deleted FROM holdfast_v1.events_delete('{2}', p_owner, ARRAY[p_epoch], ARRAY[p_batch],
        array_fill(1, ARRAY[cardinality(p_seqs)]), p_seqs,
        (SELECT coalesce(array_agg(probe.uuid(i) ORDER BY o), '{}') FROM unnest(p_ids) WITH ORDINALITY u (i, o)))
$$;
CREATE FUNCTION probe.last() RETURNS bigint LANGUAGE sql AS $$ SELECT last_batch FROM holdfast_v1.relay_position(2) $$;

DO $$
BEGIN
    PERFORM probe.event(2, s) FROM unnest('{9,5,7,6,8}'::bigint[]) s;
    PERFORM probe.event(3, 4);
    ASSERT (SELECT waiting FROM holdfast_v1.events_waiting('{1,2,4}', '{0,8,0}'));
    ASSERT (SELECT waiting FROM holdfast_v1.events_waiting('{3}', '{NULL}'));
    ASSERT NOT (SELECT waiting FROM holdfast_v1.events_waiting('{1,2,3}', '{0,9,4}'));
    ASSERT NOT (SELECT waiting FROM holdfast_v1.events_waiting('{}', '{}'));
    PERFORM probe.same(probe.read('a', 1, NULL), 'not_holder');
    PERFORM holdfast_v1.service_acquire('shard:2', 'a', 2000);
    PERFORM probe.same(probe.read('a', 1, NULL), 'ok5 ok6 ok7 ok8 ok9');
    PERFORM probe.same(probe.read('a', 1, NULL, 2), 'ok5 ok6');
    PERFORM probe.same(probe.read('a', 1, 6, 2), 'ok7 ok8');
    PERFORM probe.same(probe.read('b', 1, NULL), 'not_holder');
    PERFORM probe.same(probe.read('a', 2, NULL), 'not_holder');
    ASSERT (SELECT bool_and(lsn::pg_lsn <= pg_current_wal_flush_lsn()) FROM holdfast_v1.events_read('{2}', 'a', '{1}', '{0}', '{100}'));
    PERFORM probe.same((SELECT (oldest_seq, timeline, last_batch)::text FROM holdfast_v1.relay_position(2)),
                       (5, holdfast.server_timeline(), 0)::text);

    -- By both: a sequence that was reused after a failover belongs to another event.
    PERFORM probe.same(probe.delete('a', 1, 1, '{5,6}', '{5,77}'), 'deleted 1');
    PERFORM probe.same(probe.last(), 1::bigint);
    PERFORM probe.same(probe.read('a', 1, NULL), 'ok6 ok7 ok8 ok9');
    PERFORM probe.same(probe.delete('a', 1, 1, '{5,6}', '{5,77}'), 'deleted 0'); -- asked again
    PERFORM probe.same(probe.delete('a', 1, 2, '{4}', '{4}'), 'deleted 0');      -- another shard's row
    PERFORM probe.same(probe.delete('a', 1, 3, '{}', '{}'), 'deleted 0');
    PERFORM probe.same(probe.last(), 3::bigint);
    -- A batch out of its turn: nothing is deleted, nothing is noted.
    PERFORM probe.fails('22023', format($q$SELECT probe.delete('a', 1, %s, '{6}', '{6}')$q$, b))
       FROM unnest('{5,0,-1,9223372036854775807}'::bigint[]) b;
    PERFORM probe.same(probe.read('a', 1, NULL), 'ok6 ok7 ok8 ok9');
    PERFORM probe.same(probe.last(), 3::bigint);
    PERFORM probe.same(probe.delete('a', 1, 2, '{6}', '{6}'), 'deleted 1');      -- an old batch found late: no way back
    PERFORM probe.same(probe.last(), 3::bigint);
    PERFORM probe.same(probe.delete('a', 1, NULL, '{7}', '{7}'), 'deleted 1');   -- a recovery
    PERFORM probe.same(probe.last(), 3::bigint);
    PERFORM probe.same(probe.delete('b', 1, 9, '{8}', '{8}'), 'not_holder 0');
    PERFORM probe.same(probe.last(), 3::bigint);

    -- A row that commits late with a small number is still found.
    PERFORM probe.event(2, 3);
    PERFORM probe.same(probe.read('a', 1, NULL), 'ok3 ok8 ok9');

    -- The shard's lease ran out: neither read nor delete.
    UPDATE holdfast.service_leases SET expires_at = clock_timestamp() WHERE name = 'shard:2';
    PERFORM probe.same(probe.read('a', 1, NULL), 'not_holder');
    PERFORM probe.same(probe.delete('a', 1, 4, '{8}', '{8}'), 'not_holder 0');
    PERFORM holdfast_v1.service_acquire('shard:2', 'b', 2000);
    PERFORM probe.same(probe.delete('a', 1, 4, '{8}', '{8}'), 'not_holder 0');
    PERFORM probe.same(probe.delete('b', 1, 4, '{8}', '{8}'), 'not_holder 0');   -- by what it knew of an earlier term
    PERFORM probe.same(probe.delete('b', 2, 4, '{8}', '{8}'), 'deleted 1');

    -- Closed: nothing is read for publishing; what is published may still be deleted.
    PERFORM holdfast_v1.gate_close('test', 'test');
    PERFORM probe.same(probe.read('b', 2, NULL), 'gate_closed');
    PERFORM probe.same(probe.read('a', 1, NULL), 'not_holder'); -- or he would go on counting it as his
    PERFORM probe.same(probe.delete('b', 2, 5, '{9}', '{9}'), 'deleted 1');
    PERFORM probe.same((SELECT outcome FROM holdfast_v1.barrier()), 'ok');

    -- The server has started again, as if: Kafka may remember batches that were lost here, once.
    UPDATE holdfast.relay_positions SET batch_start = batch_start - interval '1 hour' WHERE shard = 2;
    PERFORM probe.fails('22023', $q$SELECT probe.delete('b', 2, 9007199254740992, '{}', '{}')$q$);
    PERFORM probe.same(probe.delete('b', 2, 40, '{}', '{}'), 'deleted 0');
    PERFORM probe.same(probe.last(), 40::bigint);
    PERFORM probe.fails('22023', $q$SELECT probe.delete('b', 2, 42, '{}', '{}')$q$);
    PERFORM probe.same(probe.delete('b', 2, 41, '{}', '{}'), 'deleted 0');

    PERFORM probe.fails('22023', 'SELECT * FROM holdfast_v1.events_read(''{8}'', ''a'', ''{1}'', ''{0}'', ''{10}'')');
    PERFORM probe.fails('22023', 'SELECT * FROM holdfast_v1.events_read(''{NULL}'', ''a'', ''{1}'', ''{0}'', ''{10}'')');
    PERFORM probe.fails('22023', 'SELECT * FROM holdfast_v1.events_read(''{2}'', ''a'', ''{1}'', ''{0}'', ''{0}'')');
    PERFORM probe.fails('22023', 'SELECT * FROM holdfast_v1.events_read(''{2,3}'', ''a'', ''{1,1}'', ''{0,0}'', ''{5000,5001}'')');
    PERFORM probe.fails('22023', 'SELECT * FROM holdfast_v1.events_read(''{2,2}'', ''a'', ''{1,1}'', ''{0,0}'', ''{1,1}'')');
    PERFORM probe.fails('22023', 'SELECT * FROM holdfast_v1.events_read(''{2}'', ''a'', ''{1,1}'', ''{0}'', ''{1}'')');
    PERFORM probe.fails('22023', 'SELECT * FROM holdfast_v1.events_delete(''{2}'', ''a'', ''{1}'', ''{0}'', ''{1}'', ''{1}'', ''{}'')');
    PERFORM probe.fails('22023', 'SELECT * FROM holdfast_v1.events_delete(''{2}'', ''a'', ''{1}'', ''{0}'', NULL, NULL, NULL)');
    PERFORM probe.fails('22023', 'SELECT * FROM holdfast_v1.events_delete(''{2,2}'', ''a'', ''{1,1}'', ''{0,0}'', ''{}'', ''{}'', ''{}'')');
    PERFORM probe.fails('22023', format('SELECT * FROM holdfast_v1.events_delete(''{2}'', ''a'', ''{1}'', ''{0}'', ''{2}'', ''{1}'', ''{%s}'')',
                                        probe.uuid(1)));
    PERFORM probe.fails('22023', 'SELECT * FROM holdfast_v1.relay_position(8)');
END $$;

-- Several shards in one call: each has its own answer, its own mark, limit and batch; a row is deleted under its own shard.
DO $$
BEGIN
    PERFORM FROM holdfast_v1.gate_open('test', 'test', p_nothing_lost => true);
    DELETE FROM holdfast.outbox_events;
    PERFORM probe.event(s, seq) FROM (VALUES (4, 20), (4, 21), (4, 22), (5, 30), (5, 31), (6, 40)) v (s, seq);
    PERFORM holdfast_v1.service_acquire('shard:4', 'a', 2000), holdfast_v1.service_acquire('shard:5', 'a', 2000);
    PERFORM probe.same((SELECT string_agg(item || outcome || coalesce(seq::text, ''), ' ' ORDER BY item, seq)
                          FROM holdfast_v1.events_read('{5,6,4}', 'a', '{1,1,1}', '{NULL,NULL,20}', '{10,10,1}')),
                       '1ok30 1ok31 2not_holder 3ok21');
    ASSERT (SELECT bool_and(system_identifier = (SELECT c.system_identifier::text FROM pg_control_system() c)
                            AND server_timeline = holdfast.server_timeline() AND server_start = pg_postmaster_start_time())
              FROM holdfast_v1.events_read('{5,4}', 'a', '{1,1}', '{0,0}', '{10,10}'));
    PERFORM probe.same((SELECT string_agg(item || outcome || deleted, ' ' ORDER BY item)
                          FROM holdfast_v1.events_delete('{5,6,4}', 'a', '{1,1,1}', '{7,8,9}', '{1,2,3,3,1}', '{30,40,20,21,22}',
                               ARRAY(SELECT probe.uuid(i) FROM unnest('{30,40,20,21,22}'::integer[]) i))),
                       '1deleted1 2not_holder0 3deleted2');
    PERFORM probe.same((SELECT string_agg(seq::text, ' ' ORDER BY seq) FROM holdfast.outbox_events), '22 31 40');
    PERFORM probe.same((SELECT string_agg(shard || ':' || last_batch, ' ' ORDER BY shard) FROM holdfast.relay_positions
                         WHERE shard IN (4, 5)), '4:9 5:7');
END $$;

-- The barrier is a write of its own: the WAL moves, whoever calls it.
SELECT pg_current_wal_insert_lsn() AS before \gset
SELECT outcome FROM holdfast_v1.barrier();
SELECT probe.same(pg_current_wal_flush_lsn() > :'before', true);
