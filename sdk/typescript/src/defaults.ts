// The settings that each version of `defaults` turns on.

// BEGIN scripts/sdk-tables: settings
export const VERSIONS = ["0.5", "0.6", "0.7"] as const;
export const SETTINGS = {
  preserve_types: ["0.6", "0.7"],
  unlimited_attempts: ["0.6", "0.7"],
  unlimited_tool_attempts: ["0.6", "0.7"],
  inherit_attempts: ["0.6", "0.7"],
  long_backoff: ["0.6", "0.7"],
  free_retry_after: ["0.6", "0.7"],
  retry_now: ["0.6", "0.7"],
  wait_when_diverged: ["0.6", "0.7"],
  hold_on_failure: ["0.6", "0.7"],
  declare_defaults: ["0.6", "0.7"],
  limited_slots: ["0.6", "0.7"],
  parallel_builds: ["0.6", "0.7"],
  survive_disconnect: ["0.6", "0.7"],
  owned_names: ["0.7"],
  retire_when_stuck: ["0.7"],
  tools_of_other_pods: ["0.6", "0.7"],
  strict_await: ["0.6", "0.7"],
  exact_retry_rules: ["0.6", "0.7"],
  strict_entity_state: ["0.6", "0.7"],
  strict_entity_events: ["0.6", "0.7"],
  give_way: ["0.7"],
  move_after_error: ["0.7"],
  wait_for_account: ["0.7"],
  wait_for_cancelled: ["0.7"],
  limit_retry_after: ["0.7"],
} as const;
// END scripts/sdk-tables

export type Defaults = (typeof VERSIONS)[number];
export type DefaultsWith<Setting extends keyof typeof SETTINGS> = (typeof SETTINGS)[Setting][number];

/** Whether the defaults of an application, task or tool have the setting. */
export function has(owner: { defaults?: string } | undefined, setting: keyof typeof SETTINGS): boolean {
  return SETTINGS[setting].some((version) => version === owner?.defaults);
}
