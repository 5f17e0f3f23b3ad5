-- read_committed(p_verb)                                                     internal, @schema@
--
-- What every interface function refuses first (25001): an isolation level other than READ COMMITTED. Each statement must
-- see what was committed while the one before it waited for a lock, and an answer must not be older than its call.
-- Locks and tables: none.
CREATE OR REPLACE FUNCTION @schema@.read_committed(p_verb text) RETURNS void
LANGUAGE plpgsql VOLATILE
AS $$
BEGIN
    IF current_setting('transaction_isolation') <> 'read committed' THEN
        RAISE EXCEPTION '%: isolation must be read committed, not %', p_verb, current_setting('transaction_isolation')
            USING ERRCODE = '25001';
    END IF;
END
$$;
