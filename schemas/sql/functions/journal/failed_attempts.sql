-- Keeps failed attempts from filling the history of an SDK task. Internal.
--
-- Each attempt repeats entries of the types attempt, reset, response and memo. Their subject is the type with the name,
-- or with the key of a memo. A replay needs only the last entry of a subject, and the first, which may begin the journal
-- or follow a patch. A row that has only other such entries can be deleted.

-- note_attempts: the run's newest row has only entries with these subjects. Operators keep the last ten of each
-- subject, unless many steps are failing. The run is locked.
CREATE OR REPLACE FUNCTION @schema@.note_attempts(p_run_id uuid, p_subjects jsonb) RETURNS void
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    v_revision constant bigint := (SELECT r.revision FROM @schema@.agent_runs r WHERE r.run_id = p_run_id);
    v_kept     integer := 10;
    v_subject  uuid;
    v_released bigint;
BEGIN
    PERFORM FROM @schema@.journal_attempts a WHERE a.run_id = p_run_id OFFSET 1000 LIMIT 1;
    IF FOUND THEN
        v_kept := 1;
    END IF;
    FOR v_subject IN SELECT DISTINCT md5(s)::uuid FROM jsonb_array_elements_text(p_subjects) s LOOP
        INSERT INTO @schema@.journal_attempts (run_id, subject, revision) VALUES (p_run_id, v_subject, v_revision);
        FOR v_released IN
            SELECT a.revision
            FROM (SELECT x.revision, row_number() OVER (ORDER BY x.revision) AS nth, count(*) OVER () AS total
                  FROM @schema@.journal_attempts x WHERE x.run_id = p_run_id AND x.subject = v_subject) a
            WHERE a.nth BETWEEN 2 AND a.total - v_kept
        LOOP
            DELETE FROM @schema@.journal_attempts a
            WHERE a.run_id = p_run_id AND a.subject = v_subject AND a.revision = v_released;
            PERFORM FROM @schema@.journal_attempts a WHERE a.run_id = p_run_id AND a.revision = v_released LIMIT 1;
            IF NOT FOUND THEN
                DELETE FROM @schema@.run_journal j
                WHERE j.run_id = p_run_id AND j.revision = v_released AND j.input_parts IS NULL;
            END IF;
        END LOOP;
    END LOOP;
END $$;

-- drop_old_attempts: deletes such rows from a history that has become too large, and returns whether there were any.
-- Pods before 0.11.0 sent no subjects, so this reads the entries, unless they are encrypted.
CREATE OR REPLACE FUNCTION @schema@.drop_old_attempts(p_first_run_id uuid) RETURNS boolean
LANGUAGE plpgsql VOLATILE SET work_mem = '64MB' AS $$
DECLARE
    v_run_id    uuid;
    v_revisions bigint[];
    v_dropped   boolean := false;
BEGIN
    FOR v_run_id IN SELECT h.run_id FROM @schema@.chain_of(p_first_run_id) AS h(run_id)
                    WHERE (SELECT @schema@.is_sdk_task(r.handler) FROM @schema@.agent_runs r WHERE r.run_id = h.run_id)
    LOOP
        v_revisions := ARRAY(
            SELECT x.revision
            FROM (SELECT j.revision, e.type IN ('attempt', 'reset', 'response', 'memo')
                                     AND j.revision > min(j.revision) OVER subject
                                     AND j.revision < max(j.revision) OVER subject AS is_old
                  FROM @schema@.run_journal j,
                       jsonb_to_recordset(CASE jsonb_typeof(j.entries) WHEN 'array' THEN j.entries END)
                           AS e(type text, name text, key text)
                  WHERE j.run_id = v_run_id AND j.input_parts IS NULL
                  WINDOW subject AS (PARTITION BY e.type COLLATE "C", coalesce(e.key, e.name) COLLATE "C")) x
            GROUP BY x.revision HAVING bool_and(x.is_old IS TRUE));
        DELETE FROM @schema@.run_journal j WHERE j.run_id = v_run_id AND j.revision = ANY (v_revisions);
        v_dropped := v_dropped OR FOUND;
    END LOOP;
    RETURN v_dropped;
END $$;
