"""A backend for django.tasks."""

import os
import socket
import traceback
from typing import Any

from django.db import DEFAULT_DB_ALIAS
from django.tasks import base, signals
from django.tasks.backends.base import BaseTaskBackend
from django.utils import timezone
from django.utils.json import normalize_json
from django.utils.module_loading import import_string

from .._run import _loop
from ..app import App
from ..context import SyncContext
from ..errors import Fail, RetryAfter
from ._project import enqueue


def _update(result: object, **fields: object) -> None:
    for name, value in fields.items():
        object.__setattr__(result, name, value)  # a TaskResult is frozen


class HoldfastBackend(BaseTaskBackend):
    """Runs each task as a run of the handler django-ALIAS. OPTIONS has `using`, and the options of @app.task."""

    supports_defer = supports_async_task = supports_priority = True

    def enqueue(self, task: Any, args: Any, kwargs: Any) -> Any:
        self.validate_task(task)
        call = {"task": task.module_path, "args": normalize_json(args), "kwargs": normalize_json(kwargs)}
        enqueued = enqueue(
            f"django-{self.alias}",
            call,
            using=self.options.get("using", DEFAULT_DB_ALIAS),
            priority=int(task.priority),
            not_before=task.run_after and task.run_after.astimezone(),
            labels={"task": task.module_path[-200:], "queue": task.queue_name},
        )
        result = self._result(task, enqueued.task_id, call)
        _update(result, enqueued_at=timezone.now())
        signals.task_enqueued.send(type(self), task_result=result)
        return result

    def register_handler(self, app: App) -> None:
        if (name := f"django-{self.alias}") not in app.tasks:
            app.task(name, **{key: value for key, value in self.options.items() if key != "using"})(self._execute)

    def _result(self, task: Any, task_id: str, call: dict[str, Any]) -> Any:
        return base.TaskResult(
            task=task,
            id=task_id,
            status=base.TaskResultStatus.READY,
            args=call["args"],
            kwargs=call["kwargs"],
            backend=self.alias,
            errors=[],
            worker_ids=[],
            **dict.fromkeys(("enqueued_at", "started_at", "last_attempted_at", "finished_at")),
        )

    def _execute(self, ctx: SyncContext, call: dict[str, Any]) -> Any:
        task = import_string(call["task"])
        if not isinstance(task, base.Task):
            raise Fail(f"{call['task']} is not decorated with Django's @task", reason="invalid_input")
        result, now = self._result(task, ctx.task_id, call), timezone.now()
        workers = [f"{socket.gethostname()}:{os.getpid()}"] * ctx.attempt  # Django counts the attempts by these
        _update(result, status=base.TaskResultStatus.RUNNING, started_at=now, last_attempted_at=now, worker_ids=workers)
        signals.task_started.send(type(self), task_result=result)
        try:
            context: list[Any] = [base.TaskContext(task_result=result)] if task.takes_context else []
            # It has no ctx and so is never replayed, which lets it enqueue other tasks.
            value = normalize_json(_loop.context_for(None).run(task.call, *context, *call["args"], **call["kwargs"]))
        except Exception as error:
            path = f"{type(error).__module__}.{type(error).__qualname__}"
            result.errors.append(base.TaskError(exception_class_path=path, traceback=traceback.format_exc()))
            self._finish(result, status=base.TaskResultStatus.FAILED)
            if isinstance(error, Fail | RetryAfter) or "max_attempts" in self.options:
                raise
            # Django's API has no retries, so the function may not be safe to repeat.
            raise Fail(f"{type(error).__name__}: {error}", reason="exception") from error
        self._finish(result, status=base.TaskResultStatus.SUCCESSFUL, _return_value=value)
        return value

    def _finish(self, result: Any, **fields: object) -> None:
        _update(result, finished_at=timezone.now(), **fields)
        signals.task_finished.send_robust(type(self), task_result=result)
