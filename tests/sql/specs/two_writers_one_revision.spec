# Experiment C, held still: the second writer validates what the first has left behind, not what was there when it came.
setup { DO $$ BEGIN PERFORM probe.forget(), probe.submit(1), probe.acquire(1, 'a', 60000); END $$;
        CREATE TABLE probe.answers (answer text); CREATE TABLE probe.firsts (said text); }
teardown { DROP TABLE probe.answers, probe.firsts; }

session first
step writes  { BEGIN; INSERT INTO probe.firsts SELECT probe.commit(1, 'a', 1, 1, jsonb_build_object('by', 'first')); }
step done    { COMMIT; }
step gone    { ROLLBACK; }
step verdict { SELECT CASE WHEN (answer, r.revision, r.checkpoint ->> 'by') IN (('revision_conflict revision 2', 2, 'first'),
                                                                                 ('ok revision 2', 2, 'second'))
                                AND (r.checkpoint ->> 'by' = 'first') = EXISTS (SELECT FROM probe.firsts)
                           THEN 'holds: ' || answer ELSE 'broken: ' || answer || ' ' || r.checkpoint END
               FROM probe.answers, holdfast.agent_runs r; }

session second
step follows { INSERT INTO probe.answers SELECT probe.commit(1, 'a', 1, 1, jsonb_build_object('by', 'second')); }

permutation writes follows done verdict
permutation writes follows gone verdict
