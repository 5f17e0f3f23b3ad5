"""Which options of tasks and tools the test runner accepts, and the request of a compensation."""

from collections.abc import Collection
from typing import Any

from .._values._values import Object, dumps
from ..errors import HoldfastError

# Each of these is modelled, cannot change a result, or is refused at the point where it would.
_ACCEPTED = {
    # BEGIN scripts/sdk-tables: accepted
    "task": """
        max_in_flight max_concurrency max_per_worker rate_limit rate_period_ms rate_burst key_rate_limit
        key_rate_period_ms key_rate_burst debounce_max_ms batch_size batch_wait_ms timeout_ms max_attempts
        on_failure hook_on_cancel schedule schedule_time_zone schedule_input schedule_name schedule_renamed_from
        schedule_tenant schedule_missed schedule_overlap schedule_expire_ms schedule_jitter_ms retry_ms
        retry_max_ms signals on_diverged rollback_on mask
    """.split(),
    "tool": """
        capability max_attempts hold_on_failure retention_ms fixed_retention scope key_scope key_length
        key_secret_env key_secret_file notice replays_errors query_url poll_max_ms job_timeout_ms lookup query
        query_found query_absent state state_succeeded state_failed absent_is_final_after_ms escalate_after_ms
        tag owner owner_is spec spec_is timeout_ms max_response_bytes max_in_flight max_in_flight_total
        rate_per_s rate_burst key_by key_rate_limit key_rate_period_ms key_rate_burst approval
        approval_timeout_ms budget_of budget_default budget_of_result budget_period_ms on_cancel compensate_tool
        compensate_request remote_id remote_cancel_tool remote_cancel_request result_schema allow_private mask
    """.split(),
    # END scripts/sdk-tables
}
_OF_ENTITIES = ("entity", "key_by", "ordered", "stop_on_failure")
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


def check(kind: str, name: str, options: Object, ignored: Collection[str]) -> None:
    for option in options:
        if option not in _ACCEPTED[kind] and not (options.get("entity") and option in _OF_ENTITIES):
            refuse(kind, name, option, ignored)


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
    if template.keys() != {"$ref"} or not str(template["$ref"]).startswith("/"):
        return {key: fill(value, original) for key, value in template.items()}
    value: Any = original
    for token in template["$ref"].split("/")[1:]:
        key = token.replace("~1", "/").replace("~0", "~")
        items = {str(index): item for index, item in enumerate(value)} if isinstance(value, list) else value
        if not isinstance(items, dict) or key not in items:
            raise LookupError(f"compensate_request refers to no value: {template['$ref']}")
        value = items[key]
    return value
