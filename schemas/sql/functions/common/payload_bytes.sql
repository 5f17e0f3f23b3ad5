-- json_bytes(p_body) → the size of a payload as its sender measures it: compact JSON, before encryption adds a third.
-- The text of a jsonb has a space after each comma and colon. Such spaces inside strings are not counted either.
CREATE OR REPLACE FUNCTION @schema@.json_bytes(p_body jsonb) RETURNS integer
LANGUAGE sql STABLE
RETURN CASE WHEN jsonb_typeof(p_body -> '$sealed') = 'string' THEN pg_column_size(p_body) / 4 * 3
            ELSE octet_length(replace(replace(p_body::text, ', ', ','), '": ', '":')) END;

-- payload_bytes(p_body, p_limit) → a size to compare with p_limit. A payload is converted to text only if that could
-- change the answer: jsonb takes at most six times as much, for a list of digits.
CREATE OR REPLACE FUNCTION @schema@.payload_bytes(p_body jsonb, p_limit integer) RETURNS integer
LANGUAGE sql STABLE
RETURN CASE WHEN pg_column_size(p_body) > p_limit AND pg_column_size(p_body) / 8 <= p_limit THEN @schema@.json_bytes(p_body)
            ELSE pg_column_size(p_body) END;

-- The limit of one value, as compact JSON.
CREATE OR REPLACE FUNCTION @schema@.max_value_bytes() RETURNS integer
LANGUAGE sql IMMUTABLE
RETURN 16 * 1024 * 1024;

CREATE OR REPLACE FUNCTION @schema@.max_context_bytes() RETURNS bigint
LANGUAGE sql IMMUTABLE
RETURN 48 * 1024 * 1024;

-- body_bytes(p_body) → bytes of a stored body as it is read; what is stored may be compressed. It is at least half
-- of the size as jsonb, so that a history fits into one jsonb array.
CREATE OR REPLACE FUNCTION @schema@.body_bytes(p_body jsonb) RETURNS bigint
LANGUAGE sql STABLE
RETURN CASE WHEN pg_column_compression(p_body) IS NULL THEN pg_column_size(p_body)
            ELSE greatest(octet_length(p_body::text), pg_column_size(p_body #> '{}') / 2) END;
