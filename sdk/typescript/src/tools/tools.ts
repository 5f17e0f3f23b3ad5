// Execution of tool functions (sdk/worker-protocol.md, "Tool calls").
import type { Operation, Tool, UndoneCall } from "../app.js";
import { Attempt, transactional } from "../database/tool.js";
import { deferOnce, droppedField } from "./dropped.js";
import { describe, HoldfastError, NotSent, Rejected } from "../errors.js";
import { around } from "../hooks.js";
import { unescape } from "../values/json.js";
import { unmarked } from "../values/key-order.js";
import { inTool } from "../run/live.js";
import type { Invocation } from "../worker/protocol.js";
import { checkDepth, salvage } from "./salvage.js";
import { isolated, report } from "../worker/sentry.js";
import { revive } from "../values/type-changes.js";
import { type Duration, isObject, plain, toolDelayMs } from "../values/values.js";

export const TOOL_VERBS = ["invoke", "lookup"];

export type Undone = { request: unknown; result: unknown; key: string | null; remote_id?: string | null };
type Call = Invocation & { epoch?: number; request_digest?: string; remote_id?: string | null; can_defer?: boolean; undone?: Undone };
type Reply = [verb: string, body: unknown];

/**
 * Throw in a tool or lookup if the remote system has the request and has not finished it. The call stays unknown until
 * a lookup, a completion or an operator settles it. `remoteId`, of up to 1,000 characters, is given to later lookups.
 */
export class Accepted extends HoldfastError {
  readonly remoteId?: string;
  /** The least time until the next lookup. */
  readonly retryAfterMs: number;

  constructor(remoteId?: string | number | bigint, options: { retryAfter?: Duration } = {}) {
    super("accepted");
    this.remoteId = remoteId?.toString();
    this.retryAfterMs = toolDelayMs(options.retryAfter ?? 0);
  }
}

/** The function was not entered, because it cannot accept the request. */
class InvalidArguments extends Error {}

/** The function can accept the request, but only by ignoring a part of it. */
class Deferred extends InvalidArguments {}

function checkDropped(tool: Tool, call: Call, request: unknown): void {
  const field = call.can_defer && tool.input ? droppedField(call.request, request) : undefined;
  if (field === undefined) return;
  if (deferOnce(call.operation_id)) throw new Deferred(`this build does not know the field ${field}`);
  console.warn("tool %s ignores the field %s of %s: no live build knows it", tool.name, field, call.operation_id);
}

/** Returns the reply to a call whose arguments the function cannot accept. */
function refuse(error: InvalidArguments): Reply {
  return ["incompatible", { ...describe(new Rejected(error.message)), ...(error instanceof Deferred && { deferred: true }) }];
}

export function requestOf(tool: Tool, call: Pick<Call, "request">): never {
  try {
    const request = unescape(call.request, false);
    if (isObject(request) && "result" in request) request.result = unmarked(request.result); // of a call to compensate
    return (tool.input ? tool.input.parse(revive(request)) : revive(request)) as never;
  } catch (error) {
    throw new InvalidArguments(`invalid request: ${error}`);
  }
}

function restored(value: unknown): unknown {
  try {
    return revive(unmarked(unescape(value, false)));
  } catch {
    return value; // data that only resembles a type's tag must not keep an undo from being sent
  }
}

function undoneCall({ request, result, key, remote_id }: Undone): UndoneCall {
  return { request: restored(request), result: restored(result), key: key ?? undefined, remoteId: remote_id ?? undefined };
}

function operation(call: Call): Operation {
  return {
    id: call.operation_id,
    key: call.key,
    attempt: call.attempt,
    tenantId: call.tenant_id,
    taskId: call.task_id,
    runId: call.run_id,
    traceparent: call.traceparent ?? undefined,
    epoch: call.epoch ?? 0,
    requestDigest: call.request_digest ?? "",
    remoteId: call.remote_id ?? undefined,
    undone: call.undone && undoneCall(call.undone),
  };
}

async function execute(tool: Tool, kind: "tool" | "lookup", op: Operation, enter: () => unknown): Promise<unknown> {
  const result = await inTool(tool.name, () => around(tool.middleware, { kind, name: tool.name, operation: op }, op, enter));
  if (result instanceof Accepted) throw result;
  return result;
}

/** The effect has happened, so only a result that is too large or deep is refused. */
export function plainResult(result: unknown, tool?: Tool): unknown {
  const what = tool ? `the result of ${tool.name}` : "a tool's result";
  const receiver = tool && { what, preserve: tool.preserveTypes };
  let copy: unknown;
  try {
    copy = plain(what, result, true, receiver);
  } catch (error) {
    if (error instanceof RangeError) throw error;
    console.warn("%s; only its plain fields are kept", (error as Error).message);
    copy = plain(what, salvage(result), true, receiver);
  }
  checkDepth(copy);
  return copy;
}

/** Reports a success without its result. */
export const OMITTED = { $result_too_large: true };

function reported(result: unknown, tool: Tool): unknown {
  try {
    return plainResult(result, tool);
  } catch (error) {
    if (error instanceof RangeError) return OMITTED;
    throw error;
  }
}

function accepted(error: Accepted): Reply {
  return ["accepted", { remote_id: error.remoteId, retry_after_ms: error.retryAfterMs }];
}

/** Returns the verb and body that report the outcome. */
export function runTool(tool: Tool, call: Call): Promise<Reply> {
  return isolated(() => invoke(tool, call));
}

async function invoke(tool: Tool, call: Call): Promise<Reply> {
  const op = operation(call);
  let entered = false;
  let attempt: Attempt | undefined;
  const enter = () => {
    if (entered) throw new Error("a middleware called proceed() twice; only the ledger may repeat a tool");
    const request = requestOf(tool, call);
    checkDropped(tool, call, request);
    if (Date.now() >= call.start_before_ms) throw new NotSent("the call reached the function after its deadline");
    entered = true;
    const shared = transactional.get(tool.run);
    attempt = shared && new Attempt(tool, shared, call);
    return attempt ? attempt.run(op, request) : tool.run(op, request);
  };
  try {
    const result = await execute(tool, "tool", op, enter);
    return attempt?.reply ?? ["succeeded", reported(result, tool)];
  } catch (error) {
    if (attempt) return attempt.reply;
    if (error instanceof InvalidArguments) return refuse(error);
    if (error instanceof Accepted) return accepted(error);
    const failure = describe(error);
    if (error instanceof Rejected) return [error.replayed ? "rejected_again" : "rejected", failure];
    if (error instanceof NotSent) return ["not_sent", { detail: failure.detail, retry_after_ms: error.retryAfterMs }];
    console.warn("tool %s threw an error, so %s is %s:", tool.name, op.id, entered ? "unknown" : "sent again", error);
    if (entered) report(error, call);
    return [entered ? "unknown" : "not_sent", { detail: failure.detail }];
  }
}

/** Returns the verb and body that report what the remote system knows about an earlier call. */
export function runLookup(tool: Tool, call: Call): Promise<Reply> {
  return isolated(() => lookUp(tool, call));
}

async function lookUp(tool: Tool, call: Call): Promise<Reply> {
  const op = operation(call);
  try {
    const result = await execute(tool, "lookup", op, () => tool.lookup?.(op, requestOf(tool, call)));
    return result == null ? ["absent", {}] : ["found", reported(result, tool)];
  } catch (error) {
    if (error instanceof Accepted) return accepted(error);
    if (error instanceof Rejected) return ["rejected", describe(error)];
    console.warn("the lookup of %s failed for %s:", tool.name, op.id, error);
    return ["unknown", { detail: describe(error).detail }];
  }
}

/** Returns the reply to one of TOOL_VERBS. */
export function answer(tool: Tool, verb: string, call: Call): Promise<Reply> {
  return (verb === "lookup" ? runLookup : runTool)(tool, call);
}
