-- Keyset paging. A cursor is "<microseconds since 1970>_<id>" of the last row that was examined.

CREATE OR REPLACE FUNCTION @schema@.page_cursor(p_at timestamptz, p_id text) RETURNS text
LANGUAGE sql STABLE
RETURN (extract(epoch FROM p_at) * 1000000)::bigint::text || '_' || p_id;

-- Reads limit and cursor. Without a cursor, at is p_start. Errors: 22023.
CREATE OR REPLACE FUNCTION @schema@.page_request(p_query jsonb, p_start timestamptz,
    OUT size integer, OUT at timestamptz, OUT id text, OUT uuid uuid)
LANGUAGE plpgsql STABLE AS $$
DECLARE
    v_parts text[] := regexp_match(p_query ->> 'cursor', '^([0-9]{1,16})_(.+)$');
BEGIN
    size := coalesce((p_query ->> 'limit')::numeric, 50);
    IF size NOT BETWEEN 1 AND 1000 THEN
        RAISE EXCEPTION 'limit must be between 1 and 1000' USING ERRCODE = '22023';
    ELSIF p_query ->> 'cursor' IS NOT NULL AND v_parts IS NULL THEN
        RAISE EXCEPTION 'cursor must be the next_cursor of an earlier page' USING ERRCODE = '22023';
    END IF;
    at := coalesce('epoch'::timestamptz + v_parts[1]::bigint * interval '1 microsecond', p_start);
    id := coalesce(v_parts[2], '');
    uuid := coalesce(@schema@.as_uuid(id), '00000000-0000-0000-0000-000000000000');
END $$;

-- The response for up to p_size + 1 rows; the extra row shows that there is a next page.
CREATE OR REPLACE FUNCTION @schema@.page_response(p_items jsonb[], p_cursors text[], p_size integer) RETURNS jsonb
LANGUAGE sql STABLE
RETURN jsonb_build_object('items', coalesce(to_jsonb(p_items[:p_size]), '[]'),
                          'next_cursor', CASE WHEN cardinality(p_items) > p_size THEN p_cursors[p_size] END);
