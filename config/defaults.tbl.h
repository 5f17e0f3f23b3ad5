// What each version of `defaults` turns on. The server, the SDKs and the manual read this table.
//
// SETTING(name, subject, when on, when off, 0 or 1 for each version), on one line. A released
// column never changes. C asks defaults_have(handler->defaults, SETTING_name). In SQL, @with_name@
// is a text[] of the versions that have the setting; see common/defaults.sql.
// clang-format off
#define CONFIG_DEFAULTS_VERSIONS "0.5|0.6|0.7"

SETTING(preserve_types, "[`preserve_types`](values.md#preserving-types), in Python and TypeScript", "On", "Off", 0, 1, 1)
SETTING(unlimited_attempts, "An [unexpected error](../guides/outages.md) in a task or step, or of a model's provider outside a chat", "Retried without limit", "Three attempts; six for a model", 0, 1, 1)
SETTING(unlimited_tool_attempts, "An error in a repeatable or transactional tool", "Retried without limit", "Five attempts", 0, 1, 1)
SETTING(inherit_attempts, "A task's or submission's `max_attempts`", "Also the default of those steps and tools", "Limits only the task function", 0, 1, 1)
SETTING(long_backoff, "The longest backoff", "An hour", "A minute", 0, 1, 1)
SETTING(free_retry_after, "`RetryAfter`", "Uses no attempt", "Uses one", 0, 1, 1)
SETTING(retry_now, "`holdfast retry` of an open run that waits after an error", "Ends the wait", "Refused", 0, 1, 1)
SETTING(wait_when_diverged, "A run that diverges (`on_diverged`) or keeps crashing its process", "Waits for a deploy or a retry", "Fails", 0, 1, 1)
SETTING(hold_on_failure, "A [failing tool](../guides/outages.md#a-failing-tool-is-suspended) (`hold_on_failure`)", "Suspended", "Still called", 0, 1, 1)
SETTING(declare_defaults, "A pod of a release before the application's defaults", "Refuses the application", "Serves it", 0, 1, 1)
SETTING(limited_slots, "A worker's [slots](workers.md#services-and-slots)", "100", "No limit", 0, 1, 1)
SETTING(parallel_builds, "[Builds](workers.md#builds) on one address", "Side by side", "The newest", 0, 1, 1)
SETTING(survive_disconnect, "Work whose [connection ends](workers.md#when-a-connection-ends)", "Continues", "Stops, or its process ends", 0, 1, 1)
SETTING(owned_names, "A service's [names](workers.md#names-belong-to-one-service)", "Its own until they are released", "Its own while a worker is connected", 0, 0, 1)
SETTING(retire_when_stuck, "A dedicated worker with [code that does not stop](workers.md#code-that-does-not-stop)", "Drains and exits", "Under 0.6, waits for a restart unless `on_stuck = exit` is written", 0, 0, 1)
SETTING(tools_of_other_pods, "A tool of another pod, for a worker that the pod starts", "Can be called", "Fails the attempt", 0, 1, 1)
SETTING(strict_await, "A [missing `await`](tasks.md#reported-mistakes), in Python and TypeScript", "Fails the run", "A warning", 0, 1, 1)
SETTING(exact_retry_rules, "Retries and rollbacks", "Follow [the rules](retries.md)", "Have [exceptions](#retries-with-the-05-defaults)", 0, 1, 1)
SETTING(strict_entity_state, "An entity's state would lose a nested field", "The key stops", "A warning", 0, 1, 1)
SETTING(strict_entity_events, "An event queued before a deploy no longer matches its type", "The key stops", "It is skipped", 0, 1, 1)
SETTING(give_way, "A failing debounced run, or firing with `overlap=skip`", "[Gives way](../guides/outages.md#replaceable-work-gives-way) to its successor", "Blocks it", 0, 0, 1)
SETTING(move_after_error, "Where work goes [after an error](retries.md#where-the-next-attempt-executes)", "A run prefers another worker, and calls avoid a worker on which they keep failing", "A run prefers the same worker, and calls avoid none", 0, 0, 1)
SETTING(wait_for_account, "An [error of the account](agents.md#provider-errors) at a model's provider, outside a chat", "Retried", "Fails the step", 0, 0, 1)
SETTING(wait_for_cancelled, "A submission while its task's cancelled code executes", "Waits", "Starts, except with `join`", 0, 0, 1)
SETTING(limit_retry_after, "`RetryAfter` in a task or step that has an attempt limit", "Uses an attempt", "Uses none with 0.6", 0, 0, 1)
