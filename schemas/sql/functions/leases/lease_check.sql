-- lease_check(p_verb, p_owner, p_token, p_ttl_ms): what acquire and claim refuse before they look at a row (22023). Internal.
-- Returns the control row, read under the gate's lock. Locks: token (advisory), gate (shared). Tables: control.
CREATE OR REPLACE FUNCTION @schema@.lease_check(p_verb text, p_owner text, p_token uuid, p_ttl_ms bigint) RETURNS @schema@.control
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    c @schema@.control;
BEGIN
    IF current_setting('transaction_isolation') <> 'read committed' THEN
        PERFORM @schema@.read_committed(p_verb);
    END IF;
    IF coalesce(p_owner, '') = '' OR length(p_owner) > 200 OR p_token IS NULL THEN
        RAISE EXCEPTION '%: an owner of 1 to 200 characters and a token must be given', p_verb USING ERRCODE = '22023';
    END IF;
    -- The calls of one token, one after the other: a repeated one waits for the first and answers what that did.
    PERFORM pg_advisory_xact_lock(hashtextextended('holdfast token @schema@ ' || p_token, 0));
    c := @schema@.read_control(p_hold_gate => true);
    PERFORM @schema@.check_ttl(p_verb, p_ttl_ms, c.max_lease_ttl_ms);
    RETURN c;
END $$;
