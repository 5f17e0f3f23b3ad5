-- Conversions of single values.

-- partition_of: the TOPIC/PARTITION of a record's source; NULL unless it is a position in Kafka.
CREATE OR REPLACE FUNCTION @schema@.partition_of(p_source text) RETURNS text
LANGUAGE sql IMMUTABLE
RETURN CASE WHEN p_source ~ '^[^/]+/[0-9]{1,9}/[0-9]{1,18}/-?[0-9]{1,19}$'
            THEN split_part(p_source, '/', 1) || '/' || split_part(p_source, '/', 2) END;

CREATE OR REPLACE FUNCTION @schema@.unix_ms(t timestamptz) RETURNS bigint
LANGUAGE sql STABLE
RETURN (extract(epoch FROM t) * 1000)::bigint;

-- NULL if the text is not a UUID.
CREATE OR REPLACE FUNCTION @schema@.as_uuid(p_text text) RETURNS uuid
LANGUAGE plpgsql IMMUTABLE AS $$
BEGIN
    RETURN substring(p_text FROM '(?i)^[0-9a-f]{8}(?:-[0-9a-f]{4}){3}-[0-9a-f]{12}$')::uuid;
END $$;
