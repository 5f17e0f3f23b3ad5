-- Histograms of times. Internal.
--
-- A histogram is one number, in which each group of 12 decimal digits is the count of a bucket, the lowest last.
-- sum() and + therefore merge histograms, and PostgreSQL stores no digits for the empty buckets at either end.
-- Bucket 0 has times below 1 ms, and bucket n has those from 2^((n-1)/4) ms, so its middle is within 10% of them.

-- histogram_bucket: the last bucket, 150, starts at about five years. NULL for NULL.
CREATE OR REPLACE FUNCTION @schema@.histogram_bucket(p_time interval) RETURNS integer
LANGUAGE sql IMMUTABLE
RETURN CASE WHEN p_time < interval '1 ms' THEN 0
            WHEN p_time IS NOT NULL
                THEN least(150, 1 + floor(ln(1000 * date_part('epoch', p_time)) * (4 / ln(2::float8)))::integer) END;

-- histogram_of: a histogram with one bucket. NULL if the bucket is.
CREATE OR REPLACE FUNCTION @schema@.histogram_of(p_bucket integer, p_count bigint) RETURNS numeric
LANGUAGE sql IMMUTABLE
RETURN (p_count::text || 'e' || (12 * p_bucket)::text)::numeric;

-- percentile_ms: the time that the share p_rank of the histogram does not exceed. NULL if it is empty.
CREATE OR REPLACE FUNCTION @schema@.percentile_ms(p_histogram numeric, p_rank numeric) RETURNS numeric
LANGUAGE plpgsql IMMUTABLE STRICT AS $$
DECLARE
    v_total  bigint := p_histogram % 999999999999; -- the sum of the groups of digits
    v_above  bigint := v_total - ceil(p_rank * v_total);
    v_digits text := p_histogram::text;
    v_top    integer := (length(v_digits) - 1) / 12;
BEGIN
    IF v_total = 0 THEN
        RETURN NULL;
    END IF;
    v_digits := lpad(v_digits, 12 * (v_top + 1), '0');
    FOR v_bucket IN REVERSE v_top .. 1 LOOP
        v_above := v_above - substr(v_digits, 12 * (v_top - v_bucket) + 1, 12)::bigint;
        IF v_above < 0 THEN
            RETURN round((2::float8 ^ ((v_bucket - 0.5::float8) / 4))::numeric, 1);
        END IF;
    END LOOP;
    RETURN 0;
END $$;
