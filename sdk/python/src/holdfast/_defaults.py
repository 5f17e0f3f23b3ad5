"""The versioned defaults of an App."""

import functools
import logging
from typing import Literal, get_args

# BEGIN scripts/sdk-tables: settings
Defaults = Literal["0.5", "0.6", "0.7"]
Setting = Literal[
    "preserve_types",
    "unlimited_attempts",
    "unlimited_tool_attempts",
    "inherit_attempts",
    "long_backoff",
    "free_retry_after",
    "retry_now",
    "wait_when_diverged",
    "hold_on_failure",
    "declare_defaults",
    "limited_slots",
    "parallel_builds",
    "survive_disconnect",
    "owned_names",
    "retire_when_stuck",
    "tools_of_other_pods",
    "strict_await",
    "exact_retry_rules",
    "strict_entity_state",
    "strict_entity_events",
    "give_way",
    "move_after_error",
    "wait_for_account",
    "wait_for_cancelled",
    "limit_retry_after",
]
SETTINGS: dict[Setting, list[Defaults]] = {
    "preserve_types": ["0.6", "0.7"],
    "unlimited_attempts": ["0.6", "0.7"],
    "unlimited_tool_attempts": ["0.6", "0.7"],
    "inherit_attempts": ["0.6", "0.7"],
    "long_backoff": ["0.6", "0.7"],
    "free_retry_after": ["0.6", "0.7"],
    "retry_now": ["0.6", "0.7"],
    "wait_when_diverged": ["0.6", "0.7"],
    "hold_on_failure": ["0.6", "0.7"],
    "declare_defaults": ["0.6", "0.7"],
    "limited_slots": ["0.6", "0.7"],
    "parallel_builds": ["0.6", "0.7"],
    "survive_disconnect": ["0.6", "0.7"],
    "owned_names": ["0.7"],
    "retire_when_stuck": ["0.7"],
    "tools_of_other_pods": ["0.6", "0.7"],
    "strict_await": ["0.6", "0.7"],
    "exact_retry_rules": ["0.6", "0.7"],
    "strict_entity_state": ["0.6", "0.7"],
    "strict_entity_events": ["0.6", "0.7"],
    "give_way": ["0.7"],
    "move_after_error": ["0.7"],
    "wait_for_account": ["0.7"],
    "wait_for_cancelled": ["0.7"],
    "limit_retry_after": ["0.7"],
}
# END scripts/sdk-tables


def checked(defaults: Defaults | None) -> Defaults | None:
    if defaults not in (None, *get_args(Defaults)):
        raise ValueError(f"defaults must be one of the strings {get_args(Defaults)}, not {defaults!r}")
    return defaults or "0.7"


@functools.cache
def hint() -> None:
    logging.getLogger("holdfast").warning(
        'holdfast: for an outage or a bug to delay runs instead of failing them, use App(defaults="0.7"), '
        'or HOLDFAST["DEFAULTS"] in Django; "0.5" hides this hint'
    )
