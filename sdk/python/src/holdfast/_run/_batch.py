"""Executes a batch task. Inputs are decoded and outputs encoded one by one, so that a bad one fails alone."""

import contextlib
import json
from collections.abc import Awaitable, Callable
from typing import Any

from .. import errors
from .._values import _json, _source_types
from .._values._values import Object, decode, dumps, generated_defaults, input_type, problems
lazy from ..app import Task
lazy from ._replay import Run

_FIELD = "$batch"
_DEFAULTS = "$defaults"


def refuse(run: Run) -> None:
    """Keep a batch from an ordinary task, as when a deployment changes its kind."""
    if run.context["task_id"].startswith("batch:") and _FIELD in run.context["input"]:
        run.input_rejected = True
        raise errors.Fail("the input is a batch; register the task with @app.batch", reason="invalid_input")


def _decoded(task: Task[Any, Any], run: Run, entries: list[Object]) -> list[Any]:
    """Return each input, or the Fail that rejects it."""
    declared, values = input_type(task), [entry["input"] for entry in entries]
    defaults: Object = {}
    if _DEFAULTS in run.journal.starts:
        defaults = json.loads(run.start(run.create("value", _DEFAULTS)))
    elif not run.journal.replaying:
        for index, value in enumerate(values):
            with contextlib.suppress(Exception):  # reported below
                if generated := generated_defaults(declared, value):
                    defaults[str(index)] = generated
        if defaults:
            run.start(run.create("value", _DEFAULTS), dumps(defaults))
    inputs = []
    for index, value in enumerate(values):
        try:
            completed = _json.merged(value, defaults.get(str(index), {}))
            decoded = decode(declared, completed)
            _source_types.check(entries[index].get("record"), completed, decoded)
            inputs.append(decoded)
        except Exception as error:  # a validator may raise anything
            inputs.append(errors.Fail(problems(error), reason="invalid_input"))
    return inputs


def _result(outcome: Any, encode: Callable[[Any], Any]) -> Object:
    if not isinstance(outcome, BaseException):
        try:
            return {"output": encode(outcome)}
        except errors.Fail as error:
            outcome = error
    failure = errors.describe(outcome, 0)
    failure.pop("traceback", None)  # all results share the size limit of one output
    return {"failure": failure}


async def execute(
    task: Task[Any, Any], run: Run, call: Callable[[Any], Awaitable[Any]], encode: Callable[[Any], Any]
) -> Any:
    """Return the run's output. A run that is no batch, as in the test runner, is treated as a batch of one."""
    given = run.journal.ordered(run.context["input"])
    entries = given.get(_FIELD, [{"input": given, "record": run.context.get("record")}])
    outcomes = _decoded(task, run, entries)
    valid = [index for index, value in enumerate(outcomes) if not isinstance(value, errors.Fail)]
    run.batch_records = tuple(entries[index].get("record") for index in valid)
    returned = await call([outcomes[index] for index in valid]) if valid else None
    if returned is None:
        returned = [None] * len(valid)
    if not isinstance(returned, list | tuple) or len(returned) != len(valid):
        problem = f"a batch task must return None, or a list with one result for each of its {len(valid)} inputs"
        raise errors.Fail(problem, reason="invalid_result")
    for index, outcome in zip(valid, returned, strict=True):
        outcomes[index] = outcome
    results = [_result(outcome, encode) for outcome in outcomes]
    if _FIELD in given:
        return {_FIELD: results}
    if failure := results[0].get("failure"):
        raise errors.Fail(failure["detail"], reason=failure["reason"], data=failure.get("data"))
    return results[0]["output"]
