-- sequence_problem: why the sequences cannot be those of this data, or NULL. Logical replication copies rows but not
-- sequences, and work on such a copy would repeat IDs and publish events out of order. Internal.
CREATE OR REPLACE FUNCTION @schema@.sequence_problem() RETURNS jsonb
LANGUAGE plpgsql VOLATILE AS $$
BEGIN
    IF (SELECT max(g.log_id) FROM @schema@.gate_log g)
       > (SELECT s.last_value - (NOT s.is_called)::integer FROM @schema@.gate_log_log_id_seq s)
       -- The end of a run takes a value, unless Kafka already has it.
       OR (NOT (SELECT s.is_called FROM @schema@.outbox_seq s)
           AND EXISTS (SELECT FROM @schema@.agent_runs r
                        WHERE r.status NOT IN ('pending', 'running') AND NOT @schema@.is_lost_run(r.run_id))) THEN
        RETURN @schema@.reason('sequences_behind');
    END IF;
    RETURN NULL;
END $$;
