-- The builds, overdue invocations and repeated plans of handlers without an SDK.
ALTER TABLE @schema@.pod_reports
    ADD COLUMN handler_builds jsonb, -- by handler
    ADD COLUMN overdue        jsonb; -- by handler, the runs whose plugin invocation is past its timeout
ALTER TABLE @schema@.failing_work ADD COLUMN replanned boolean; -- true: the handler repeats a plan; no attempt failed
