-- The digest that tells a resent task from another task under the same ID. Internal.
-- Pods compute the same in schemas/codec/input_digest.c, because the database may receive only an encrypted input.

-- untagged: the value without the SDKs' type tags, and without trailing zeros in its numbers.
CREATE OR REPLACE FUNCTION @schema@.untagged(p_value jsonb) RETURNS jsonb
LANGUAGE plpgsql IMMUTABLE AS $$
DECLARE
    v_tag   text := p_value ->> '$holdfast';
    v_inner jsonb := p_value -> 'value';
BEGIN
    IF jsonb_typeof(p_value) = 'number' THEN
        RETURN to_jsonb(trim_scale(p_value::numeric));
    ELSIF jsonb_typeof(p_value) = 'array' THEN
        RETURN (SELECT coalesce(jsonb_agg(@schema@.untagged(item.value) ORDER BY item.n), '[]')
                FROM jsonb_array_elements(p_value) WITH ORDINALITY AS item(value, n));
    ELSIF jsonb_typeof(p_value) <> 'object' THEN
        RETURN p_value;
    ELSIF p_value IS DISTINCT FROM jsonb_build_object('$holdfast', v_tag, 'value', v_inner)
          OR v_tag IS NULL THEN
        RETURN (SELECT coalesce(jsonb_object_agg(field.key, @schema@.untagged(field.value)), '{}')
                FROM jsonb_each(p_value) field);
    ELSIF v_tag = '$datetime' AND jsonb_typeof(v_inner) = 'string' THEN
        RETURN to_jsonb(split_part(v_inner #>> '{}', '[', 1));
    ELSIF v_tag IN ('$bigint', '$float') AND v_inner #>> '{}' ~ '^-?[0-9]+([.][0-9]+)?(e[+-]?[0-9]{1,3})?$' THEN
        RETURN to_jsonb(trim_scale((v_inner #>> '{}')::numeric));
    ELSIF v_tag = '$dict' AND jsonb_typeof(v_inner) = 'array'
          AND NOT jsonb_path_exists(v_inner, 'strict $[*] ? (@.type() != "array" || @.size() != 2)') THEN
        RETURN (SELECT coalesce(jsonb_object_agg(btrim(@schema@.untagged(pair -> 0)::text, '"'),
                                                 @schema@.untagged(pair -> 1)), '{}')
                FROM jsonb_array_elements(v_inner) pair);
    END IF;
    RETURN @schema@.untagged(v_inner);
END $$;

CREATE OR REPLACE FUNCTION @schema@.input_digest(p_input jsonb) RETURNS text
LANGUAGE plpgsql IMMUTABLE AS $$
DECLARE
    v_text text := p_input::text;
BEGIN
    IF v_text ~ '"[$]holdfast"|[.][0-9]*0[],}]' THEN -- most inputs need no walk
        v_text := @schema@.untagged(p_input)::text;
    END IF;
    RETURN 'sha256:' || encode(sha256(convert_to(v_text, 'UTF8')), 'hex');
END $$;

-- stored_digest: a digest in the 32 bytes that a task's row keeps.
CREATE OR REPLACE FUNCTION @schema@.stored_digest(p_digest text) RETURNS bytea
LANGUAGE sql IMMUTABLE
RETURN decode(substr(p_digest, length('sha256:') + 1), 'hex');
