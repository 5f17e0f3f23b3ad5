-- digest_of(text) → SHA-256 in hexadecimal. decode() is used because convert_to() is not immutable, which prevents inlining.
CREATE OR REPLACE FUNCTION @schema@.digest_of(p_text text) RETURNS text
LANGUAGE sql IMMUTABLE PARALLEL SAFE
RETURN encode(sha256(decode(replace(p_text, E'\\', E'\\\\'), 'escape')), 'hex');

-- shard_of(tenant, task, shards) → the shard of a task's events. Their order depends on it, so the function is never replaced,
-- and it avoids the server's internal hashes, which a major version may change.
DO $$
DECLARE
    v_hash text := 'md5';
BEGIN
    IF to_regprocedure('@schema@.shard_of(text, text, integer)') IS NOT NULL THEN
        RETURN;
    END IF;
    BEGIN
        PERFORM md5('');
    EXCEPTION WHEN OTHERS THEN -- FIPS mode
        v_hash := '@schema@.digest_of';
    END;
    EXECUTE format($f$
        CREATE FUNCTION @schema@.shard_of(p_tenant text, p_task text, p_shards integer) RETURNS integer
        LANGUAGE sql IMMUTABLE PARALLEL SAFE
        RETURN (('x' || substr(%s(p_tenant || '/' || p_task), 1, 8))::bit(32)::bigint %% p_shards)::integer$f$, v_hash);
END $$;
