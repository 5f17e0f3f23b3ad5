// The client's requests to the HTTP API of `holdfast serve`.
import { setMaxListeners } from "node:events";
import http from "node:http";
import https from "node:https";
import { text } from "node:stream/consumers";
import { HoldfastError } from "./errors.js";
import type { ResultEvent } from "./events.js";
import { parse, stringify } from "./values/json.js";
import { encode } from "./values/values.js";

const TIMEOUT_MS = 15_000;
/** For a run, whose input and output can have 16 MiB each. */
const DOWNLOAD_MS = 120_000;
const UPLOAD_BYTES_PER_SECOND = 100_000;
const TOO_LARGE = {
  code: "too_large",
  detail: "the request is too large for the API or a proxy in front of it; in nginx, raise client_max_body_size",
};
const MAX_SOCKETS = 4; // the server has few database sessions
const WITHHELD = ['"[masked]"', '"sealed with ', '"not shown: ']; // what the API puts in place of a value

/** The HTTP API refused a request. `status` and the problem's `code` are undefined if it did not answer. */
export class ApiError extends HoldfastError {
  constructor(
    detail: string,
    readonly status?: number,
    options?: ErrorOptions,
    readonly code?: string,
  ) {
    super(detail, options);
  }
}

/** The task does not exist, was rejected or purged, or its submission is still in Kafka. */
export class TaskNotFound extends HoldfastError {}

/** The task exists, but neither Kafka nor the API can supply its result. */
export class ResultGone extends HoldfastError {}

export type RunStatus = "pending" | "running" | "succeeded" | "failed" | "cancelled";

/** A run, without its payloads. */
export interface RunInfo {
  taskId: string;
  runId: string;
  handler: string;
  status: RunStatus;
  labels: Record<string, string>;
  createdAt: Date;
  endedAt?: Date;
  /** "recovered": the task succeeded afterwards. "child": only a child task was rolled back. */
  rollback?: "in_progress" | "ended" | "recovered" | "child";
}

export interface RunFilter {
  status?: RunStatus;
  handler?: string;
  /** KEY=VALUE, or KEY for any value. */
  label?: string[];
  /** An RFC 3339 time, or an age such as "2h". */
  since?: string;
  until?: string;
  /** Only runs with, or without, a rollback. */
  rolledBack?: boolean;
  /** Default 100. */
  limit?: number;
}

/** A tool call that waits for approval. */
export interface Approval {
  operationId: string;
  taskId: string;
  runId: string;
  stepId: string;
  toolName: string;
  /** Masked, and null for a viewer's token. */
  request: unknown;
  requestDigest: string;
  requestedAt: Date;
  expiresAt?: Date;
  /** Why its tool's budget did not admit the call. Absent if it waits for another reason. */
  budgetReason?: "budget_exceeded" | "budget_amount_invalid" | "budget_key_missing";
  /** What the call counts against its tool's budget. Absent without a budget or a valid amount. */
  amount?: number;
}

export interface ApprovalFilter {
  /** Includes its child tasks. */
  taskId?: string;
  tool?: string;
  /** Default 100. */
  limit?: number;
}

export interface ScheduleOptions {
  timeZone?: string;
  missed?: "keep" | "latest" | "all" | "skip";
  overlap?: "wait" | "allow" | "skip" | "queue";
  expireMs?: number;
  jitterMs?: number;
  priority?: number;
  maxAttempts?: number;
}

/** Has the fields of `holdfast schedule list --json`. */
export interface Schedule {
  name: string;
  cron: string;
  handler: string;
  paused: boolean;
  [field: string]: unknown;
}

type Query = Record<string, string | number | string[] | undefined>;

interface RequestOptions {
  body?: object;
  query?: Query;
  waits?: boolean;
  /** Asks for the outcome of a task or run, without its input and history. */
  minimal?: boolean;
}

function refusal(status: number, problem: { detail?: string; code?: string } | null): ApiError {
  return new ApiError(String(problem?.detail ?? `status ${status}`), status, undefined, problem?.code);
}

/** Redirects are not followed, so the token goes nowhere else. */
export class Api {
  private readonly url: URL;
  private readonly transport: typeof http | typeof https;
  private readonly agent: http.Agent;
  private readonly requests = new Set<http.ClientRequest>();
  private readonly closing = new AbortController();
  readonly closed = this.closing.signal;

  constructor(
    url: string,
    private readonly token: string | undefined,
    private readonly tenantId: string,
  ) {
    if (!/^https?:\/\//.test(url) || !URL.canParse(url))
      throw new RangeError(`api "${url}" must be an http or https URL`);
    this.url = new URL(url);
    setMaxListeners(0, this.closed); // one for each stream
    this.transport = this.url.protocol === "https:" ? https : http;
    this.agent = new this.transport.Agent({ maxSockets: MAX_SOCKETS });
  }

  close(): void {
    this.closing.abort(new HoldfastError("the client is closed"));
    for (const request of this.requests) request.destroy(new Error("the client is closed"));
  }

  /** A request that `waits` has its own connection, so that it delays no other. */
  private create(path: string[], query: Query | undefined, data: string | undefined, waits: boolean) {
    const takesTenant = !["session", "uploads"].includes(path[0]!) && !(path[0] === "runs" && path.length > 1);
    const pairs = Object.entries({ tenant: takesTenant ? this.tenantId : undefined, ...query });
    const search = pairs.flatMap(([name, value]) =>
      [value ?? []].flat().map((item) => `${name}=${encodeURIComponent(item)}`),
    );
    const target = [this.url.pathname.replace(/\/$/, ""), "api/v1", ...path.map(encodeURIComponent)].join("/");
    const request = this.transport.request(this.url, {
      agent: waits ? false : this.agent,
      method: data ? "POST" : "GET",
      path: search.length ? `${target}?${search.join("&")}` : target,
      headers: {
        ...(this.token && { authorization: `Bearer ${this.token}` }),
        ...(data && { "content-type": "application/json" }),
      },
    });
    this.requests.add(request);
    return request;
  }

  private unusable(cause: unknown): ApiError {
    const { message, code } = cause as NodeJS.ErrnoException;
    return new ApiError(`no usable answer from the API at ${this.url.host}: ${message || code}`, undefined, { cause });
  }

  /** Yields a body that the server keeps open, and ends only if there is none (204). Throws ApiError. */
  async *stream(path: string[], query: Query, signal: AbortSignal): AsyncGenerator<string> {
    signal.throwIfAborted();
    const request = this.create(path, query, undefined, true);
    const abort = () => request.destroy(new Error("aborted"));
    signal.addEventListener("abort", abort);
    request.setTimeout(TIMEOUT_MS, () => request.destroy(new Error(`it was silent for ${TIMEOUT_MS} ms`)));
    try {
      const response = await new Promise<http.IncomingMessage>((resolve, reject) =>
        request.on("error", reject).on("response", resolve).end(),
      );
      if (response.statusCode === 204) return;
      if (response.statusCode !== 200) throw refusal(response.statusCode!, parse(await text(response)));
      yield* response.setEncoding("utf8");
      throw new Error("the stream closed before its end");
    } catch (cause) {
      throw cause instanceof ApiError ? cause : this.unusable(cause);
    } finally {
      signal.removeEventListener("abort", abort);
      this.requests.delete(request);
      request.destroy();
    }
  }

  async request(
    path: string[],
    { body, query, waits = false, minimal = false }: RequestOptions = {},
  ): Promise<ReturnType<typeof parse>> {
    const data = body && encode("the request", body, false, Infinity);
    const isRun = path[0] === "runs" && path.length > 1;
    const timeoutMs = (isRun ? DOWNLOAD_MS : TIMEOUT_MS) + Math.floor((data?.length ?? 0) / UPLOAD_BYTES_PER_SECOND) * 1000;
    const request = this.create(path, query, data, waits);
    if (minimal) request.setHeader("prefer", "return=minimal");
    let timer, status, answer;
    try {
      [status, answer] = await new Promise<[number, ReturnType<typeof parse>]>((resolve, reject) => {
        timer = setTimeout(() => reject(new Error(`it took more than ${timeoutMs} ms`)), timeoutMs);
        request.on("error", reject).on("response", (response) => {
          text(response)
            .then((content) => resolve([response.statusCode!, response.statusCode === 413 ? TOO_LARGE : parse(content)]))
            .catch((error) => reject(new Error(`status ${response.statusCode}: ${error.message}`)));
        });
        request.end(data);
      });
    } catch (cause) {
      request.destroy();
      throw this.unusable(cause);
    } finally {
      clearTimeout(timer);
      this.requests.delete(request);
    }
    if (status >= 300) throw refusal(status, answer);
    return answer;
  }

  private async items(path: string, query: Query, limit = 100): Promise<ReturnType<typeof parse>[]> {
    const items = [];
    let cursor: string | undefined;
    do {
      const page = await this.request([path], { query: { ...query, limit: Math.min(limit, 1000), cursor } });
      items.push(...page.items);
      cursor = page.next_cursor;
    } while (cursor && items.length < limit);
    return items.slice(0, limit);
  }

  async runs({ limit, rolledBack, ...filter }: RunFilter & { task?: string }): Promise<RunInfo[]> {
    return (await this.items("runs", { ...filter, rolled_back: rolledBack?.toString() }, limit)).map((item) => ({
      taskId: item.task_id,
      runId: item.run_id,
      handler: item.handler,
      status: item.status,
      labels: item.labels ?? {},
      createdAt: new Date(item.created_at),
      endedAt: item.ended_at ? new Date(item.ended_at) : undefined,
      ...(item.rollback && { rollback: item.rollback }),
    }));
  }

  async approvals({ taskId, tool, limit }: ApprovalFilter): Promise<Approval[]> {
    return (await this.items("approvals", { task: taskId, tool }, limit)).map((item) => ({
      operationId: item.operation_id,
      taskId: item.task_id,
      runId: item.run_id,
      stepId: item.step_id,
      toolName: item.tool_name,
      request: item.request,
      requestDigest: item.request_digest,
      requestedAt: new Date(item.requested_at),
      expiresAt: item.expires_at ? new Date(item.expires_at) : undefined,
      ...(item.budget_reason && { budgetReason: item.budget_reason }),
      ...(item.amount != null && { amount: item.amount }),
    }));
  }

  /** Throws TaskNotFound with the server's explanation. */
  async latest(taskId: string): Promise<RunInfo> {
    const find = async () => (await this.runs({ task: taskId, limit: 1 }))[0];
    const found = await find();
    if (found) return found;
    await this.task(taskId);
    const stored = await find(); // between the two requests
    if (stored) return stored;
    throw new TaskNotFound(`there is no task ${taskId}`);
  }

  private task(taskId: string): Promise<ReturnType<typeof parse>> {
    return this.request(["tasks", taskId], { minimal: true }).catch((error) => {
      throw error.status === 404 ? new TaskNotFound(error.message) : error;
    });
  }

  /** Returns those of up to 50 runs that have not ended. */
  async openRuns(runIds: string[]): Promise<Set<string>> {
    const page = await this.request(["runs"], { query: { run: runIds, limit: runIds.length } });
    const runs: { run_id: string; status: string }[] = page.items;
    return new Set(runs.filter((run) => ["pending", "running"].includes(run.status)).map((run) => run.run_id));
  }

  /** Returns an ended run as a result event, or undefined if its payload is not certain to be the original. */
  async ending({ runId, status }: Pick<RunInfo, "runId" | "status">): Promise<ResultEvent | undefined> {
    const { runs } = await this.request(["runs", runId], { minimal: true });
    const stored = runs.find((run: { run_id: string }) => run.run_id === runId);
    if (!stored || (await this.request(["session"])).role !== "operator") return undefined;
    const name = status === "succeeded" ? "output" : "failure";
    const payload = stringify(stored[name] ?? null);
    if (!stored.output_intact && WITHHELD.some((mark) => payload.includes(mark))) return undefined;
    const { calls, calls_truncated } = stored;
    return { type: `run.${status}`, run_id: runId, [name]: stored[name] ?? null, calls, calls_truncated } as unknown as ResultEvent;
  }
}
