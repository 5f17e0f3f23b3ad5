-- batch_check(p_verb, p_lengths) → integer                                   internal, @schema@
--
-- What every interface function of the ledger refuses before it looks at a row: another isolation level (25001),
-- parallel arrays of unequal length or NULL, and batches above control.max_batch (22023). Returns the number of items.
--
-- Locks: none. Tables: control.
CREATE OR REPLACE FUNCTION @schema@.batch_check(p_verb text, p_lengths integer[]) RETURNS integer
LANGUAGE plpgsql VOLATILE
AS $$
BEGIN
    RETURN @schema@.batch_size(p_verb, p_lengths, (SELECT max_batch FROM @schema@.control));
END
$$;

-- batch_size: batch_check() for a caller that has read control.
CREATE OR REPLACE FUNCTION @schema@.batch_size(p_verb text, p_lengths integer[], p_max integer) RETURNS integer
LANGUAGE plpgsql STABLE AS $$
BEGIN
    IF current_setting('transaction_isolation') <> 'read committed' THEN
        PERFORM @schema@.read_committed(p_verb);
    ELSIF (p_lengths[1] = ALL (p_lengths)) IS NOT TRUE THEN
        RAISE EXCEPTION '%: arrays must be given and be of one length, not %', p_verb, p_lengths USING ERRCODE = '22023';
    ELSIF p_lengths[1] > p_max THEN
        RAISE EXCEPTION '%: a batch of % exceeds the limit of %', p_verb, p_lengths[1], p_max USING ERRCODE = '22023';
    END IF;
    RETURN p_lengths[1];
END $$;

-- ordinals(p_n) → {1 … n}
CREATE OR REPLACE FUNCTION @schema@.ordinals(p_n integer) RETURNS integer[]
LANGUAGE sql IMMUTABLE
RETURN array_positions(array_fill(true, ARRAY[coalesce(p_n, 0)]), true);
