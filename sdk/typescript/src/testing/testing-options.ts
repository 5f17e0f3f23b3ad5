// Which options of tasks and tools the test runner accepts, and the request of a compensation.
import { HoldfastError } from "../errors.js";

/** Each of these is modelled, cannot change a result, or is refused at the point where it would. */
const ACCEPTED = {
  // BEGIN scripts/sdk-tables: accepted
  task: `
    max_in_flight max_concurrency max_per_worker rate_limit rate_period_ms rate_burst key_rate_limit
    key_rate_period_ms key_rate_burst debounce_max_ms batch_size batch_wait_ms timeout_ms max_attempts
    on_failure hook_on_cancel schedule schedule_time_zone schedule_input schedule_name schedule_renamed_from
    schedule_tenant schedule_missed schedule_overlap schedule_expire_ms schedule_jitter_ms retry_ms
    retry_max_ms signals on_diverged rollback_on mask
  `.split(/\s+/),
  tool: `
    capability max_attempts hold_on_failure retention_ms fixed_retention scope key_scope key_length
    key_secret_env key_secret_file notice replays_errors query_url poll_max_ms job_timeout_ms lookup query
    query_found query_absent state state_succeeded state_failed absent_is_final_after_ms escalate_after_ms
    tag owner owner_is spec spec_is timeout_ms max_response_bytes max_in_flight max_in_flight_total
    rate_per_s rate_burst key_by key_rate_limit key_rate_period_ms key_rate_burst approval
    approval_timeout_ms budget_of budget_default budget_of_result budget_period_ms on_cancel compensate_tool
    compensate_request remote_id remote_cancel_tool remote_cancel_request result_schema allow_private mask
  `.split(/\s+/),
  // END scripts/sdk-tables
};
const OF_ENTITIES = ["entity", "key_by", "ordered", "stop_on_failure"];
const DEFAULT_COMPENSATION = Object.fromEntries(
  ["operation_id", "key", "remote_id", "result"].map((field) => [field, { $ref: `/${field}` }]),
);

export type Kind = keyof typeof ACCEPTED;

/** On a pod, the result would depend on an option that the runner does not model. */
export class NotModelled extends HoldfastError {}

export function unaccepted(kind: Kind, options: Record<string, unknown>): string[] {
  const accepted = [...ACCEPTED[kind], ...(options.entity ? OF_ENTITIES : [])];
  return Object.keys(options).filter((option) => options[option] !== undefined && !accepted.includes(option));
}

/** Returns the text of the key that a JSON pointer, "key" or "key:POINTER" selects, if there is one. */
export function selectKey(keyBy: string, input: unknown, record?: { key?: unknown }): string | undefined {
  try {
    const key = fill({ $ref: keyBy.startsWith("/") ? `/input${keyBy}` : `/key${keyBy.slice(4)}` }, { input, key: record?.key });
    return typeof key === "object" ? undefined : String(key);
  } catch {
    return undefined;
  }
}

/** Fills in compensate_request. Throws RangeError if it refers to a value that the original call lacks. */
export function compensationRequest(template: unknown, original: object): unknown {
  return fill(typeof template === "string" && template ? JSON.parse(template) : (template ?? DEFAULT_COMPENSATION), original);
}

function fill(template: unknown, original: object): unknown {
  if (Array.isArray(template)) return template.map((item) => fill(item, original));
  if (typeof template !== "object" || template === null) return template;
  const fields = Object.entries(template);
  const pointer = fields.length === 1 && "$ref" in template ? String(template.$ref) : "";
  if (!pointer.startsWith("/")) return Object.fromEntries(fields.map(([key, value]) => [key, fill(value, original)]));
  let value: unknown = original;
  for (const token of pointer.split("/").slice(1)) {
    const key = token.replaceAll("~1", "/").replaceAll("~0", "~");
    if (typeof value !== "object" || value === null || !Object.hasOwn(value, key))
      throw new RangeError(`compensate_request refers to no value: ${pointer}`);
    value = (value as Record<string, unknown>)[key];
  }
  return value ?? null;
}
