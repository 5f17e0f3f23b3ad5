"""Helpers for applications that note their effects, and read their faults, in files."""

from pathlib import Path

from tests.lib.deployment import execute
from tests.lib.stack import wait_until
from tests.sdk.cluster import PATIENCE


def task_file(site, task, name):
    return Path(site.folder, f"{task}.{name}")


def begin(site, task, handler, *faults, **options):
    for fault in faults:
        task_file(site, task, fault).touch()
    site.client.submit(handler, {}, task_id=task, **options)


def effects_of(site, task):
    file = task_file(site, task, "effects")
    return file.read_text().split() if file.exists() else []


def await_task(site, task, condition):
    query = (
        "SELECT r.*, b AS rollback FROM @schema@.agent_tasks k JOIN @schema@.agent_runs r ON r.run_id = k.active_run_id "
        f"LEFT JOIN @schema@.rollbacks b ON b.run_id = r.run_id WHERE k.task_id = %s AND ({condition})"
    )
    return wait_until(lambda: site.db.sql(query, task), PATIENCE, f"{task}: {condition}")[0]


def rolled_back(site, task):
    return await_task(site, task, "b.ended_at IS NOT NULL")


def await_operation(site, task, condition):
    query = (
        "SELECT o.* FROM @schema@.tool_operations o JOIN @schema@.agent_runs r USING (run_id) "
        f"WHERE r.task_id = %s AND {condition}"
    )
    return wait_until(lambda: site.db.sql(query, task), PATIENCE, f"{task}: {condition}")[0]


def op_command(site, verb, operation, *words, code=0):
    words = ("op", verb, operation.operation_id, *words)
    return execute(site.command(*words, settings={"postgres.dsn": site.boss_dsn}), code)


def retry_task(site, task):
    """Removes the faults, and returns the status of the task's second run."""
    for file in Path(site.folder).glob(f"{task}.*"):
        if file.suffix != ".effects":
            file.unlink()
    site.client.retry(task)
    return await_task(site, task, "r.prev_run_id IS NOT NULL AND r.status IN ('succeeded', 'failed')").status
