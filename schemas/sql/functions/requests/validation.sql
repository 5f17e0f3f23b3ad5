-- The rules of a task record (schemas/messages) for tasks that are submitted in SQL. Internal.

CREATE OR REPLACE FUNCTION @schema@.is_external_id(p_text text, p_max integer) RETURNS boolean
LANGUAGE sql IMMUTABLE
RETURN p_text ~ '^[^\u0001-\u001f\u007f-\u009f\u2028-\u202e\u2066-\u2069\ufeff]+$' AND length(p_text) <= p_max;

-- is_record_time: RFC 3339 can express it in UTC.
CREATE OR REPLACE FUNCTION @schema@.is_record_time(p_at timestamptz) RETURNS boolean
LANGUAGE sql IMMUTABLE
RETURN p_at >= timestamptz '0001-01-01 00:00:00+00' AND p_at < timestamptz '10000-01-01 00:00:00+00';

-- task_options_error: the first problem with these optional fields, or NULL.
CREATE OR REPLACE FUNCTION @schema@.task_options_error(p_task text, p_not_before timestamptz, p_deadline timestamptz,
    p_key text, p_limit integer, p_labels jsonb) RETURNS text
LANGUAGE plpgsql STABLE AS $$
DECLARE
    v_error text;
BEGIN
    IF jsonb_typeof(p_labels) <> 'object' OR p_labels @? 'strict $.* ? (@.type() != "string")' THEN
        RETURN 'labels must be an object with string values';
    END IF;
    v_error := CASE
        WHEN NOT @schema@.is_external_id(p_task, 200) THEN 'task_id must be 1 to 200 printable characters'
        WHEN NOT @schema@.is_record_time(p_not_before) THEN 'not_before must be in the years 1 to 9999, in UTC'
        WHEN NOT @schema@.is_record_time(p_deadline) THEN 'deadline must be in the years 1 to 9999, in UTC'
        WHEN p_deadline <= p_not_before THEN 'deadline is not after not_before: the run could never start'
        WHEN NOT @schema@.is_external_id(p_key, 200) THEN 'concurrency_key must be 1 to 200 printable characters'
        WHEN p_key IS NULL AND p_limit IS NOT NULL THEN 'concurrency_limit needs concurrency_key'
        WHEN p_limit NOT BETWEEN 1 AND 1000000 THEN 'concurrency_limit must be between 1 and 1000000' END;
    IF v_error IS NOT NULL OR p_labels IS NULL THEN
        RETURN v_error;
    END IF;
    RETURN
        (SELECT CASE WHEN count(*) > 32 THEN 'labels may have at most 32 entries'
                     WHEN NOT bool_and(@schema@.is_external_id(l.key, 320)) THEN 'keys of labels must be 1 to 320 printable characters'
                     WHEN max(octet_length(l.value)) > 256 THEN 'values of labels may be at most 256 bytes long' END
         FROM jsonb_each_text(p_labels) l);
END $$;
