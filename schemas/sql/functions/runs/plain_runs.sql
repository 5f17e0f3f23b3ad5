-- A plain run (agent_runs.plain) has no signal, event wait, key, flow control, parent or child, so its commits skip their tables.
-- Only the first run of a new task starts as plain. Triggers clear the mark, so that no writer of those tables has to know of it.
-- create_runs() itself does not mark a run under flow control.
-- The writers already hold the run's lock, which orders them with its ending.

-- plain_bytes: a value of at most this size is within every limit, and is not a large value.
CREATE OR REPLACE FUNCTION @schema@.plain_bytes(c @schema@.control) RETURNS integer
LANGUAGE sql IMMUTABLE AS $$
SELECT least(c.max_body_bytes, c.max_output_bytes, 16383)
$$;

-- unmark_run: for a row that names one run.
CREATE OR REPLACE FUNCTION @schema@.unmark_run() RETURNS trigger
LANGUAGE plpgsql AS $$
BEGIN
    UPDATE @schema@.agent_runs r SET plain = NULL
    WHERE r.run_id = NEW.run_id
      AND r.plain AND r.status IN ('pending', 'running');
    RETURN NULL;
END $$;

-- unmark_family: for a row of child_runs.
CREATE OR REPLACE FUNCTION @schema@.unmark_family() RETURNS trigger
LANGUAGE plpgsql AS $$
BEGIN
    UPDATE @schema@.agent_runs r SET plain = NULL
    WHERE r.run_id IN (NEW.run_id, NEW.parent_run_id)
      AND r.plain AND r.status IN ('pending', 'running');
    RETURN NULL;
END $$;

-- unmark_task: for a signal, which belongs to the task.
CREATE OR REPLACE FUNCTION @schema@.unmark_task() RETURNS trigger
LANGUAGE plpgsql AS $$
BEGIN
    UPDATE @schema@.agent_runs r SET plain = NULL
    WHERE r.run_id = (SELECT k.active_run_id FROM @schema@.agent_tasks k WHERE k.tenant_id = NEW.tenant_id AND k.task_id = NEW.task_id)
      AND r.plain AND r.status IN ('pending', 'running');
    RETURN NULL;
END $$;

DO $$
BEGIN
    -- Replacing a trigger would lock its table at every migration.
    IF NOT EXISTS (SELECT FROM pg_catalog.pg_trigger WHERE tgrelid = '@schema@.signals'::regclass AND tgname = 'unmark') THEN
        CREATE TRIGGER unmark AFTER INSERT ON @schema@.event_waits FOR EACH ROW EXECUTE FUNCTION @schema@.unmark_run();
        CREATE TRIGGER unmark AFTER INSERT ON @schema@.keyed_runs FOR EACH ROW EXECUTE FUNCTION @schema@.unmark_run();
        CREATE TRIGGER unmark AFTER INSERT ON @schema@.child_runs FOR EACH ROW EXECUTE FUNCTION @schema@.unmark_family();
        CREATE TRIGGER unmark AFTER INSERT OR UPDATE OF consumed_by ON @schema@.signals
        FOR EACH ROW WHEN (NEW.consumed_by IS NULL) EXECUTE FUNCTION @schema@.unmark_task();
    END IF;
END $$;
