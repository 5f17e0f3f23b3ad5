"""The arguments of a ledger call: their validated form, which is approved, and how a worker gets that form again.

A worker needs objects, and only validation makes them. Validators need not be idempotent and may have changed, so the
worker tries several inputs and accepts only a result that has the approved form.
"""

import contextlib
import json
from typing import Any

from pydantic_ai import RunContext, ToolsetTool

from .._values import _json
from .._values._forms import Form
from .._values._values import Object

_FORM = Form("validation", tags=False)


def difference(before: Object, after: Object) -> Object:
    """Return what patched() needs. Large arguments are usually the same on both sides."""
    changed = {key: value for key, value in after.items() if key not in before or _text(before[key]) != _text(value)}
    parts = {"set": changed, "omit": [key for key in before if key not in after]}
    return {name: part for name, part in parts.items() if part}


def patched(before: Object, changes: Object) -> Object:
    kept = {key: value for key, value in before.items() if key not in changes.get("omit", ())}
    return kept | dict(changes.get("set", {}))


def _text(value: Any) -> str:
    return json.dumps(value)  # unlike ==, it tells 1 from true


def validated(tool: ToolsetTool[Any], arguments: Object, ctx: RunContext[Any]) -> Object:
    values: Object = tool.args_validator.validate_json(json.dumps(arguments), context=ctx.validation_context)
    return values


def _form(value: Any, sent: Any) -> Any:
    """A part without a JSON form, such as an object that a validator made, is shown as the model sent it."""
    try:
        return _FORM(value)
    except _json.Unstorable:
        if not (isinstance(value, dict) and isinstance(sent, dict)):
            return sent
        return {key: _form(item, sent.get(key)) for key, item in value.items()}


def as_json(tool: ToolsetTool[Any], values: Object, sent: Object) -> Object:
    """Return validated arguments in the shape of the tool's schema, which omits the name of a single model parameter."""
    schema = getattr(getattr(tool, "call_func", None), "__self__", None)
    single = getattr(schema, "single_arg_name", None)
    form = _form(values[single] if single in values else values, sent)
    return form if isinstance(form, dict) else sent


def _covers(approved: Any, actual: Any) -> bool:
    """Return whether `actual` differs at most by fields that a later build has added."""
    if isinstance(approved, dict) and isinstance(actual, dict):
        return all(key in actual and _covers(item, actual[key]) for key, item in approved.items())
    if isinstance(approved, list) and isinstance(actual, list):
        return len(approved) == len(actual) and all(map(_covers, approved, actual, strict=True))
    if type(approved) is int and isinstance(actual, float):  # PostgreSQL writes 1e100 with all its zeros
        return float(approved) == actual
    return isinstance(approved, bool) == isinstance(actual, bool) and bool(approved == actual)


def _with_defaults(sent: Any, approved: Any, actual: Any) -> Any:
    """Add to the model's input the approved defaults that validation has replaced with others."""
    if all(isinstance(value, dict) for value in (sent, approved, actual)):
        differing = (key for key, item in approved.items() if key not in actual or not _covers(item, actual[key]))
        return sent | {
            key: _with_defaults(sent[key], approved[key], actual.get(key)) if key in sent else approved[key]
            for key in differing
        }
    if all(isinstance(value, list) and len(value) == len(sent) for value in (sent, approved, actual)):
        return list(map(_with_defaults, sent, approved, actual, strict=True))
    return sent


def restored(tool: ToolsetTool[Any], approved: Object, sent: Object, ctx: RunContext[Any]) -> Object | None:
    """Return the values for the tool's function, or None if this build cannot produce the approved ones."""
    actual: Object = {}
    # The model's own input comes first, because it leaves the same fields of a model unset.
    for candidate in (lambda: sent, lambda: _with_defaults(sent, approved, actual), lambda: approved):
        with contextlib.suppress(Exception):  # a validator may raise anything
            values = validated(tool, candidate(), ctx)
            if _covers(approved, actual := as_json(tool, values, sent)):
                return values
    return None


def has_json_form(values: Object) -> bool:
    with contextlib.suppress(_json.Unstorable):
        _FORM(values)
        return True
    return False
