-- Stores each large string of a chat's history once, although every turn's input repeats it. Internal.
-- Read a later link's input or a journal row with whole_input(), and call release_input_parts() when it is replaced or deleted.
-- Locks: run_journal, run_data, then input_parts by ID.

CREATE OR REPLACE FUNCTION @schema@.is_large_value(p_value jsonb) RETURNS boolean
LANGUAGE sql STABLE
RETURN pg_column_size(p_value) >= 16384;

-- input_part_id: 64 characters. They depend on the submission, so that two chats share neither data nor locks.
CREATE OR REPLACE FUNCTION @schema@.input_part_id(p_origin uuid, p_part text) RETURNS text
LANGUAGE sql STABLE
RETURN encode(sha256(uuid_send(p_origin) || convert_to(p_part, 'UTF8')), 'hex');

CREATE OR REPLACE FUNCTION @schema@.is_input_part(p_text text) RETURNS boolean
LANGUAGE sql IMMUTABLE
RETURN octet_length(p_text) >= 16384;

-- mark_input_parts: replaces each part of the large value p_value with p_mark and the part's ID.
CREATE OR REPLACE FUNCTION @schema@.mark_input_parts(p_value jsonb, p_origin uuid, p_mark text, p_separator text) RETURNS jsonb
LANGUAGE plpgsql STABLE AS $$
BEGIN
    CASE jsonb_typeof(p_value)
    WHEN 'string' THEN
        RETURN (SELECT to_jsonb(string_agg(CASE WHEN @schema@.is_input_part(s.piece) THEN p_mark || @schema@.input_part_id(p_origin, s.piece)
                                                ELSE s.piece END, p_separator ORDER BY s.n))
                FROM string_to_table(p_value #>> '{}', p_separator) WITH ORDINALITY AS s(piece, n));
    WHEN 'array' THEN
        RETURN (SELECT jsonb_agg(CASE WHEN @schema@.is_large_value(e.value) THEN @schema@.mark_input_parts(e.value, p_origin, p_mark, p_separator)
                                      ELSE e.value END ORDER BY e.n)
                FROM jsonb_array_elements(p_value) WITH ORDINALITY AS e(value, n));
    WHEN 'object' THEN
        RETURN (SELECT jsonb_object_agg(e.key, CASE WHEN @schema@.is_large_value(e.value)
                                                    THEN @schema@.mark_input_parts(e.value, p_origin, p_mark, p_separator) ELSE e.value END)
                FROM jsonb_each(p_value) e);
    ELSE
        RETURN p_value;
    END CASE;
END $$;

-- split_input: stores the parts of an input that are new, and holds all of them. The caller must write both results to one row.
-- A part is a large string or, with p_separator, a large piece of a string.
CREATE OR REPLACE FUNCTION @schema@.split_input(p_origin uuid, p_input jsonb, p_separator text DEFAULT '', OUT o_input jsonb, OUT o_parts jsonb)
LANGUAGE plpgsql VOLATILE
SET work_mem = '64MB' -- or the strings would be written to temporary files
AS $$
DECLARE
    v_mark constant text := gen_random_uuid(); -- random, so that the input does not contain it
    v_ids  text[];
BEGIN
    o_input := p_input;
    -- No two encrypted inputs have anything in common.
    IF p_input ? '$sealed' OR NOT @schema@.is_large_value(p_input) THEN
        RETURN;
    END IF;
    WITH held AS (
        INSERT INTO @schema@.input_parts AS p (id, holders, value)
        SELECT DISTINCT ON (1) @schema@.input_part_id(p_origin, s.piece) COLLATE "C", 1, left(substr(to_json(s.piece)::text, 2), -1)
        FROM jsonb_path_query(p_input, 'strict $.** ? (@.type() == "string")') x, string_to_table(x #>> '{}', p_separator) AS s(piece)
        WHERE @schema@.is_large_value(x) AND @schema@.is_input_part(s.piece) ORDER BY 1
        ON CONFLICT (id) DO UPDATE SET holders = p.holders + 1 RETURNING p.id)
    SELECT array_agg(held.id) INTO v_ids FROM held;
    IF v_ids IS NOT NULL THEN
        o_input := @schema@.mark_input_parts(p_input, p_origin, v_mark, p_separator);
        o_parts := jsonb_build_object('mark', v_mark, 'ids', v_ids,
                                      'bytes', greatest(octet_length(p_input::text), pg_column_size(p_input) / 2));
    END IF;
END $$;

-- append_large_journals: the part of commit_step() that writes large journal rows. A chat's turn records its message twice, and passes
-- it to the next turn. So a run that consumes a signal in this commit (p_consumers), or has consumed a large one, shares its parts.
-- An entry holds its value as JSON text, so an attachment is a piece between two quotes.
CREATE OR REPLACE FUNCTION @schema@.append_large_journals(p_items integer[], p_run_ids uuid[], p_revisions bigint[], p_journals jsonb[],
    p_consumers integer[])
RETURNS void LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    n         integer;
    v_entries jsonb;
    v_parts   jsonb;
BEGIN
    FOREACH n IN ARRAY p_items LOOP
        v_entries := p_journals[n];
        v_parts := NULL;
        CONTINUE WHEN @schema@.is_large_value(v_entries) IS NOT TRUE;
        IF n = ANY (p_consumers)
           OR EXISTS (SELECT FROM @schema@.signals s WHERE s.consumed_by = p_run_ids[n] AND @schema@.is_large_value(s.payload)) THEN
            PERFORM FROM @schema@.run_data x WHERE x.run_id = p_run_ids[n] FOR NO KEY UPDATE; -- the commit may need it later
            SELECT s.* INTO v_entries, v_parts
            FROM @schema@.agent_runs r, @schema@.split_input(@schema@.origin_of(r.first_run_id), v_entries, '"') s WHERE r.run_id = p_run_ids[n];
        END IF;
        INSERT INTO @schema@.run_journal (run_id, revision, entries, input_parts) VALUES (p_run_ids[n], p_revisions[n] + 1, v_entries, v_parts);
    END LOOP;
END $$;

-- delete_journals: returns the input_parts of the deleted rows, which the caller must pass to release_input_parts().
CREATE OR REPLACE FUNCTION @schema@.delete_journals(p_run_ids uuid[]) RETURNS jsonb[]
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    v_parts jsonb[];
BEGIN
    DELETE FROM @schema@.journal_attempts a WHERE a.run_id = ANY (p_run_ids);
    WITH gone AS (DELETE FROM @schema@.run_journal j WHERE j.run_id = ANY (p_run_ids) RETURNING j.input_parts)
    SELECT array_agg(g.input_parts) INTO v_parts FROM gone g WHERE g.input_parts IS NOT NULL;
    RETURN v_parts;
END $$;

-- release_input_parts: the inputs of these runs, and the journal rows that had p_journal_parts, stop holding their parts. A part that
-- has no other holder is deleted.
CREATE OR REPLACE FUNCTION @schema@.release_input_parts(p_run_ids uuid[], p_journal_parts jsonb[] DEFAULT NULL) RETURNS void
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    v_id text;
BEGIN
    FOREACH v_id IN ARRAY ARRAY(
        SELECT i.id
        FROM unnest(p_journal_parts || ARRAY(SELECT d.input_parts FROM @schema@.run_data d
                                             WHERE d.run_id = ANY (p_run_ids) AND d.input_parts IS NOT NULL
                                             ORDER BY d.run_id FOR NO KEY UPDATE)) AS h(parts),
             jsonb_array_elements_text(h.parts -> 'ids') AS i(id)
        ORDER BY i.id COLLATE "C")
    LOOP
        UPDATE @schema@.input_parts p SET holders = p.holders - 1 WHERE p.id = v_id;
        DELETE FROM @schema@.input_parts p WHERE p.id = v_id AND p.holders = 0;
    END LOOP;
    IF v_id IS NOT NULL THEN
        UPDATE @schema@.run_data d SET input_parts = NULL WHERE d.run_id = ANY (p_run_ids) AND d.input_parts IS NOT NULL;
    END IF;
END $$;
