-- possible(p_call, p_ids[], p_most) → the first p_most of p_ids for which p_call works       internal, @schema@
--
-- For verbs that choose what they work on: what the schema does not let pass for one (a trigger of somebody's, a broken index)
-- would be chosen again and again, and no other would get its turn. A caller that has met such an error asks with p_careful.
--   p_call  a statement over $1, an array of one of them; each is tried by itself, and undone
--   p_most  NULL: all. Who may take only so many looks at some more (spare()), or one at the front would be all it sees.
-- The server's log says which were left as they are, and why; values are not quoted.
-- Locks and tables: those of p_call, given back.
CREATE OR REPLACE FUNCTION @schema@.possible(p_call text, p_ids text[], p_most integer DEFAULT NULL) RETURNS text[]
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    v_id  text;
    v_can text[] := '{}';
BEGIN
    FOREACH v_id IN ARRAY coalesce(p_ids, '{}') LOOP
        EXIT WHEN cardinality(v_can) >= p_most;
        BEGIN
            EXECUTE p_call USING ARRAY[v_id];
            RAISE EXCEPTION 'undone' USING ERRCODE = 'HF000';
        EXCEPTION
            WHEN SQLSTATE 'HF000' THEN
                v_can := v_can || v_id;
            WHEN OTHERS THEN
                RAISE WARNING 'holdfast: % is left as it is: %: %', v_id, SQLSTATE,
                    CASE WHEN SQLSTATE LIKE '22%' THEN 'a value' ELSE SQLERRM END;
        END;
    END LOOP;
    RETURN v_can;
END
$$;

CREATE OR REPLACE FUNCTION @schema@.spare(p_limit integer, p_careful boolean) RETURNS integer
LANGUAGE sql IMMUTABLE AS $$ SELECT p_limit + CASE WHEN p_careful THEN 50 ELSE 0 END $$;
