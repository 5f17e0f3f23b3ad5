-- reason: a rule's answer that something is refused or must wait. explain_reason() has a sentence for each code, and
-- puts the facts into it. Internal.
CREATE OR REPLACE FUNCTION @schema@.reason(p_code text, VARIADIC p_facts text[] DEFAULT '{}') RETURNS jsonb
LANGUAGE sql STABLE
RETURN jsonb_build_object('code', p_code, 'facts', p_facts);
