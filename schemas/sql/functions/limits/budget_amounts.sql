-- The amount and key of a call. A pod selects them, because a request or result may be encrypted. SQL reads the value
-- itself if the pod had another selector, or none. Internal.

-- request_field: the value at a JSON pointer. An encrypted request has none.
CREATE OR REPLACE FUNCTION @schema@.request_field(p_request jsonb, p_pointer text) RETURNS jsonb
LANGUAGE plpgsql IMMUTABLE STRICT AS $$
BEGIN
    RETURN p_request #> ARRAY(SELECT replace(replace(u.name, '~1', '/'), '~0', '~')
                              FROM unnest((string_to_array(p_pointer, '/'))[2:]) WITH ORDINALITY AS u(name, n)
                              ORDER BY u.n);
END $$;

-- as_amount: a JSON number, a decimal string, or either with an SDK's type tag. NULL for anything else, and for a
-- number that a service may round. amount_select() in rate_key.c accepts the same forms.
CREATE OR REPLACE FUNCTION @schema@.as_amount(p_value jsonb) RETURNS numeric
LANGUAGE plpgsql IMMUTABLE STRICT AS $$
DECLARE
    v_value jsonb := CASE WHEN p_value ? '$holdfast' THEN p_value -> 'value' ELSE p_value END;
    v_text  text := v_value #>> '{}';
BEGIN
    IF jsonb_typeof(v_value) = 'number'
       OR (length(v_text) <= 64 AND v_text ~ '^[0-9]+(\.[0-9]+)?([eE][+-]?[0-9]{1,2})?$') THEN
        RETURN CASE WHEN v_text::numeric BETWEEN 0 AND 9007199254740991 THEN v_text::numeric END;
    END IF;
    RETURN NULL;
END $$;

-- budget_amount: what a call counts when it is admitted; NULL if that is unknown.
CREATE OR REPLACE FUNCTION @schema@.budget_amount(o @schema@.tool_operations, a @schema@.approval_rules) RETURNS numeric
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN @schema@.as_amount(CASE
        WHEN o.declaration ? 'budget_ambiguous' THEN NULL
        WHEN a.budget_of IS NULL THEN coalesce(to_jsonb(a.budget_default), '1')
        WHEN a.budget_of = o.declaration ->> 'budget_of' AND o.declaration ? 'budget_amount'
            THEN o.declaration -> 'budget_amount'
        WHEN NOT o.request_body ? '$sealed'
            THEN coalesce(@schema@.request_field(o.request_body, a.budget_of), to_jsonb(a.budget_default)) END);
END $$;

-- reported_amount: what a call that succeeded has cost by its result; NULL if that is unknown.
CREATE OR REPLACE FUNCTION @schema@.reported_amount(o @schema@.tool_operations, p_pointer text) RETURNS numeric
LANGUAGE plpgsql STABLE AS $$
DECLARE
    -- An agent adapter may wrap what the tool has returned.
    v_wrapped jsonb := o.result #> '{$agent,result}';
    v_result  jsonb := CASE WHEN v_wrapped ->> 'kind' = 'tool_return'
                            THEN coalesce(v_wrapped #> '{result,return_value}', v_wrapped -> 'result')
                            ELSE coalesce(v_wrapped, o.result) END;
BEGIN
    IF (o.result ? '$sealed') IS NOT TRUE THEN
        RETURN @schema@.as_amount(@schema@.request_field(v_result, p_pointer));
    END IF;
    RETURN (SELECT @schema@.as_amount(e.detail #> '{evidence,budget_amount}') FROM @schema@.operation_evidence e
            WHERE e.operation_id = o.operation_id AND e.kind IN ('response', 'converged')
              AND e.detail #>> '{evidence,budget_of_result}' = p_pointer
            ORDER BY e.evidence_id DESC LIMIT 1);
END $$;

-- result_selectors(p_query) → document                                  interface; worker, operator
--
-- Maps those of the {operations} whose tool has a budget_of_result to that pointer. It serves a pod that has to encrypt
-- a result without having claimed the call. Errors: 25001. Locks: none.
CREATE OR REPLACE FUNCTION @iface@.result_selectors(p_query jsonb)
RETURNS TABLE (document jsonb)
LANGUAGE plpgsql VOLATILE SECURITY DEFINER
SET search_path = pg_catalog, @schema@, pg_temp
SET lock_timeout = '2s'
@plan_by_key@
AS $$
BEGIN
    PERFORM @schema@.read_committed('result_selectors');
    RETURN QUERY
    SELECT jsonb_strip_nulls(coalesce(jsonb_object_agg(u.id, (
               SELECT (SELECT a.budget_of_result FROM @schema@.approval_rules a WHERE a.tool_name = o.tool_name)
               FROM @schema@.tool_operations o WHERE o.operation_id = u.id)), '{}'))
    FROM jsonb_array_elements_text(p_query -> 'operations') AS u(id);
END $$;

-- budget_key: the digest of a call's key, as rate_key_declare() makes it; '' without key_by; NULL if it is unknown.
CREATE OR REPLACE FUNCTION @schema@.budget_key(o @schema@.tool_operations, a @schema@.approval_rules) RETURNS text
LANGUAGE plpgsql STABLE AS $$
DECLARE
    v_value jsonb;
BEGIN
    IF a.budget_key_by IS NULL THEN
        RETURN '';
    ELSIF a.budget_key_by = o.declaration ->> 'key_by' AND o.declaration ? 'rate_key' THEN
        RETURN o.declaration ->> 'rate_key';
    END IF;
    v_value := @schema@.request_field(o.request_body, a.budget_key_by);
    -- The pod may spell other values differently.
    RETURN CASE WHEN jsonb_typeof(v_value) = 'string' OR v_value::text ~ '^(-?[0-9]{1,15}|true|false)$'
                THEN @schema@.key_digest(v_value #>> '{}') END;
END $$;
