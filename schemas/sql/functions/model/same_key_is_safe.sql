-- same_key_is_safe(p_capability, p_first_sent_at, p_retention_ms, p_until) → boolean    internal, @schema@
--
-- Whether a request that may have been sent may be sent again under its own key up to p_until: only for a tool that
-- remembers keys, and only while it still remembers the first attempt that may have reached it.
CREATE OR REPLACE FUNCTION @schema@.same_key_is_safe(p_capability text, p_first_sent_at timestamptz,
                                                     p_retention_ms bigint, p_until timestamptz) RETURNS boolean
LANGUAGE sql IMMUTABLE
AS $$
    SELECT coalesce(p_capability = 'idempotency_key'
                    AND p_until <= p_first_sent_at + p_retention_ms * interval '1 millisecond', false)
$$;

-- may_repeat_key(o, p_until): whether this operation may be. Not one whose remote is asked to cancel it: sent again it could
-- happen after that. Where that could not be asked (refused) nothing stands against it.
CREATE OR REPLACE FUNCTION @schema@.may_repeat_key(o @schema@.tool_operations, p_until timestamptz) RETURNS boolean
LANGUAGE sql IMMUTABLE
RETURN (o.capability = 'safe_to_repeat' OR @schema@.same_key_is_safe(o.capability, o.first_sent_at, o.retention_ms, p_until))
       AND NOT coalesce(o.undo = 'remote_cancel' AND o.undo_state <> 'refused', false);

-- is_asked_next(o, p_until): whose turn it is with an operation in doubt that may have been sent: its remote is asked, or its key
-- is sent again (claim_unknown). After each attempt the remote is asked first; one that has answered, and did not say that it
-- is at work, is told the key again, as long as that is safe for a claim up to p_until. So neither keeps the other waiting.
CREATE OR REPLACE FUNCTION @schema@.is_asked_next(o @schema@.tool_operations, p_until timestamptz) RETURNS boolean
LANGUAGE sql IMMUTABLE
RETURN @schema@.has_query(o.capability, o.declaration)
       AND (o.queried_attempt <> o.attempts OR NOT @schema@.may_repeat_key(o, p_until));
