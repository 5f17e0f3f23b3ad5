-- The parallel arrays of a group inside a batch (a commit's intents, waits, events …): one length, at most p_max rows,
-- and each row's item points into the batch. A breach is a bug of the caller (22023). Returns the number of rows.
CREATE OR REPLACE FUNCTION @schema@.check_group(p_verb text, p_group text, p_lengths integer[], p_items integer[],
    p_batch integer, p_max integer DEFAULT 20000) RETURNS integer
LANGUAGE plpgsql IMMUTABLE AS $$
BEGIN
    IF (p_lengths[1] = ALL (p_lengths) AND p_lengths[1] <= p_max) IS NOT TRUE THEN
        RAISE EXCEPTION '%: arrays of % must be given and be of one length up to %, not %', p_verb, p_group, p_max,
            p_lengths USING ERRCODE = '22023';
    END IF;
    IF (1 <= ALL (p_items) AND p_batch >= ALL (p_items)) IS NOT TRUE THEN
        RAISE EXCEPTION '%: a row of % names no item of the batch', p_verb, p_group USING ERRCODE = '22023';
    END IF;
    RETURN p_lengths[1];
END $$;
