"""The options that the test runner does not model, and the request of a compensation."""

from collections.abc import Collection, Iterable
from typing import Any

from .._values._values import Object, dumps
from ..errors import HoldfastError

# With these, one run of a task can delay or replace another.
_QUEUEING = ("debounce_ms", "stop_on_failure", "ordered", "key_concurrency")
DEFAULT_COMPENSATION = (
    '{"operation_id":{"$ref":"/operation_id"},"key":{"$ref":"/key"},'
    '"remote_id":{"$ref":"/remote_id"},"result":{"$ref":"/result"}}'
)


class NotModelled(HoldfastError):
    """On a pod, the result would depend on an option that the runner does not model."""


def refuse(kind: str, name: str, option: str, ignored: Collection[str], context: str = "") -> None:
    if option not in ignored:
        raise NotModelled(
            f'the test runner does not model the option {option} of {kind} "{name}"; '
            f'test it on a pod, or pass ignore_options=["{option}"]{context and f" ({context})"}'
        )


def check_queue(name: str, options: Object, earlier: Iterable[str], ignored: Collection[str]) -> None:
    """Refuse a new run that an earlier run of its task could affect. `earlier` has their statuses."""
    option = next((option for option in _QUEUEING if options.get(option)), None)
    if option and not options.get("entity") and any(s != "succeeded" or option == "debounce_ms" for s in earlier):
        refuse("task", name, option, ignored, "it matters because the task has an earlier run")


def entity_key(name: str, key_by: str, input: Object, record: Object | None, ignored: Collection[str]) -> str | None:
    """Return the text of an event's key, or None if it has none."""
    if key_by != "key" and not key_by.startswith(("/", "key:/")):
        refuse("task", name, "key_by", ignored, 'all events then have the key ""')
        return ""
    try:
        key = fill({"$ref": key_by}, input) if key_by[0] == "/" else fill({"$ref": "/key" + key_by[4:]}, record or {})
    except LookupError:
        return None
    return key if isinstance(key, str) else dumps(key) if isinstance(key, int | float) else None


def fill(template: Any, original: Object) -> Any:
    """Replace each {"$ref": POINTER}. Raises LookupError if the original has no such value."""
    if isinstance(template, list):
        return [fill(item, original) for item in template]
    if not isinstance(template, dict):
        return template
    if not str(template.get("$ref")).startswith("/"):
        return {key: fill(value, original) for key, value in template.items()}
    if len(template) > 1:
        raise LookupError("a reference must be an object whose only field is $ref")
    value: Any = original
    for token in template["$ref"].split("/")[1:]:
        key = token.replace("~1", "/").replace("~0", "~")
        items = {str(index): item for index, item in enumerate(value)} if isinstance(value, list) else value
        if not isinstance(items, dict) or key not in items:
            raise LookupError(f"the request refers to no value: {template['$ref']}")
        value = items[key]
    return value


def remote_id(options: Object, result: Any) -> str | None:
    """Return the service's ID in a result, at the tool's option remote_id."""
    try:
        found = fill({"$ref": "/result" + options.get("remote_id", "/id")}, {"result": result})
    except LookupError:
        return None
    return str(found) if type(found) in (str, int, float) else None
