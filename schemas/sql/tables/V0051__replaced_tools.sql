-- Each set of tools that a pod has declared. Two tools that share no set may be one tool under two names.
CREATE TABLE @schema@.tool_sets (
    digest bytea PRIMARY KEY,
    tools  text[] NOT NULL
);

-- For a retry, the effects of the children that start over, by request. A sibling may take over such a call.
CREATE TABLE @schema@.sibling_effects (
    run_id         uuid NOT NULL,
    request_digest text NOT NULL,
    operation_id   text NOT NULL,
    PRIMARY KEY (run_id, request_digest, operation_id)
);
