"""A cluster for applications that note their effects, and read their faults, in files."""

from pathlib import Path

from tests.lib.deployment import execute
from tests.lib.stack import wait_until
from tests.sdk.cluster import PATIENCE, Cluster


class Shop(Cluster):
    def file(self, task, name):
        return Path(self.folder, f"{task}.{name}")

    def begin(self, task, handler, *faults, **options):
        for fault in faults:
            self.file(task, fault).touch()
        self.client.submit(handler, {}, task_id=task, **options)

    def effects(self, task):
        file = self.file(task, "effects")
        return file.read_text().split() if file.exists() else []

    def until(self, task, condition):
        query = (
            "SELECT r.*, b AS rollback FROM @schema@.agent_tasks k JOIN @schema@.agent_runs r ON r.run_id = k.active_run_id "
            f"LEFT JOIN @schema@.rollbacks b ON b.run_id = r.run_id WHERE k.task_id = %s AND ({condition})"
        )
        return wait_until(lambda: self.db.sql(query, task), PATIENCE, f"{task}: {condition}")[0]

    def rolled_back(self, task):
        return self.until(task, "b.ended_at IS NOT NULL")

    def operation(self, task, condition):
        query = (
            "SELECT o.* FROM @schema@.tool_operations o JOIN @schema@.agent_runs r USING (run_id) "
            f"WHERE r.task_id = %s AND {condition}"
        )
        return wait_until(lambda: self.db.sql(query, task), PATIENCE, f"{task}: {condition}")[0]

    def op(self, verb, operation, *words, code=0):
        words = ("op", verb, operation.operation_id, *words)
        return execute(self.command(*words, settings={"postgres.dsn": self.boss_dsn}), code)

    def retry(self, task):
        """Removes the faults, and returns the status of the task's second run."""
        for file in Path(self.folder).glob(f"{task}.*"):
            if file.suffix != ".effects":
                file.unlink()
        self.client.retry(task)
        return self.until(task, "r.prev_run_id IS NOT NULL AND r.status IN ('succeeded', 'failed')").status
