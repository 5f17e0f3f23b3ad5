-- Run IDs that are derived from the run's cause. A run that a failover lost comes back under its own ID, and so with the same
-- operation IDs and idempotency keys. Pods derive those of records and continuations (schemas/messages/run_id.h). Internal.

CREATE OR REPLACE FUNCTION @schema@.run_id_ms(p_run_id uuid) RETURNS bigint
LANGUAGE sql IMMUTABLE
RETURN ('x' || encode(substr(uuid_send(p_run_id), 1, 6), 'hex'))::bit(48)::bigint;

-- hashed_run_id: a version 7 UUID for the Unix time p_ms.
CREATE OR REPLACE FUNCTION @schema@.hashed_run_id(p_ms bigint, p_cause text) RETURNS uuid
LANGUAGE sql STABLE
RETURN (right(lpad(to_hex(p_ms), 16, '0'), 12) || '7'
        || overlay(left(encode(sha256(convert_to(p_cause, 'UTF8')), 'hex'), 19) PLACING '8' FROM 4))::uuid;

-- derived_run_id: for a run that p_origin causes. It sorts after p_origin, and cannot be computed from it without the salt.
CREATE OR REPLACE FUNCTION @schema@.derived_run_id(p_origin uuid, p_cause text) RETURNS uuid
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN @schema@.hashed_run_id(@schema@.run_id_ms(p_origin) + 1,
                                  (SELECT v.salt::text FROM @schema@.recovery v WHERE v.the_one) || p_origin::text || '/' || p_cause);
END $$;

-- starter_run_id: for the run that the waiting signal s starts after the run p_last.
CREATE OR REPLACE FUNCTION @schema@.starter_run_id(s @schema@.signals, p_last uuid) RETURNS uuid
LANGUAGE plpgsql STABLE AS $$
DECLARE
    v_own uuid := s.start ->> 'run_id';
BEGIN
    RETURN CASE WHEN v_own IS NULL OR EXISTS (SELECT FROM @schema@.agent_runs r WHERE r.run_id = v_own) OR @schema@.was_purged(v_own)
                THEN @schema@.derived_run_id(p_last, 'next') ELSE v_own END;
END $$;

-- batch_run_id: for a batch of these runs, in this order. Members that were queued again can form the same batch twice.
CREATE OR REPLACE FUNCTION @schema@.batch_run_id(p_members uuid[]) RETURNS uuid
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN @schema@.derived_run_id(p_members[1], concat_ws(' ', array_to_string(p_members, ' '),
        (SELECT nullif(f.requeues, 0) FROM @schema@.flow_runs f WHERE f.run_id = p_members[1])));
END $$;

-- new_run_id: a version 7 UUID. Internal.
CREATE OR REPLACE FUNCTION @schema@.new_run_id() RETURNS uuid
LANGUAGE sql VOLATILE
RETURN (lpad(to_hex((extract(epoch FROM clock_timestamp()) * 1000)::bigint), 12, '0') || '7'
        || substr(replace(gen_random_uuid()::text, '-', ''), 14))::uuid;
