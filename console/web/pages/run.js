import { getExact, path, withQuery } from "../api.js";
import {
  badge,
  callBadge,
  block,
  card,
  code,
  facts,
  here,
  json,
  labels,
  link,
  notice,
  operationUrl,
  payload,
  runBadge,
  table,
  taskLink,
  taskUrl,
  time,
} from "../components.js";
import { h } from "../dom.js";
import { placesText } from "../failing.js";
import { capitalize, clock, count, dateTime, duration } from "../format.js";
import { callNames, eventsOf, finalEntry, isBookkeeping } from "../history.js";
import { liveCards } from "../live.js";
import { mailboxNotices, signalState } from "../mailbox.js";
import { rollbackCard, stepsCard } from "../repair.js";
import { runActions } from "../run-actions.js";
import { CHILD_TOOL, timeline } from "../timeline.js";

const ROW_LIMIT = 100;
const SDK_CHECKPOINT = ["$state", "$streamed", "$unfinished", "$progress", "$progress_of"];
const ORDINARY_WAITS = ["approval", "queued", "operation", "child", "signal", "timer"];

/** Shows multi-line fields, such as a traceback, as plain text. @param {unknown} failure */
function failureView(failure) {
  const fields = Object.entries(failure ?? {});
  const texts = fields.filter(([, value]) => typeof value === "string" && value.includes("\n"));
  if (typeof failure === "string") return block(failure);
  if (!texts.length) return json(failure);
  return [
    json(Object.fromEntries(fields.filter((entry) => !texts.includes(entry)))),
    texts.map(([name, text]) => [h("h3", {}, name), block(String(text))]),
  ];
}

/** @param {Task} task @param {Run} run */
function notices(task, run) {
  const unknown = run.operations.find(({ status }) => status === "unknown");
  const { waiting } = run;
  const inbox = withQuery("#/approvals", { tenant: task.tenant_id, task: task.task_id });
  const advice = waiting?.reason === "approval" ? link(inbox, "Review the request") : waiting?.advice;
  return [
    run.run_id !== task.active_run_id &&
      notice("info", run.continued_as && !run.ended_by ? "This run continued as new." : "This task has a newer run.", link(taskUrl(task), "Show the latest run")),
    run.stopped_key &&
      notice("bad", "This run stops its key.", [
        `Waiting runs: ${count(run.stopped_key.waiting)}. They go on once you retry or skip `,
        run.stopped_key.failed > 1
          ? link(withQuery("#/runs", { tenant: task.tenant_id, handler: run.handler, key: run.stopped_key.key, stopped: "true" }), "all failed runs of the key")
          : "this run",
        ".",
      ]),
    run.ended_by === "successor" && notice("info", "This run gave way to a newer input or firing."),
    run.ended_by === "split" && notice("info", "An operator gave each input a batch of its own."),
    run.stop === "skipped" && notice("info", "An operator skipped this run."),
    run.history_warned_at &&
      !run.continued_as &&
      notice("warn", "The run's history has passed 24 MiB, of at most 96 MiB.", "Use continue_as_new, or store large results elsewhere."),
    unknown &&
      notice(
        "warn",
        `The outcome of a call to ${unknown.tool_name} is unknown.`,
        link(operationUrl(unknown), "Review the evidence"),
      ),
    run.left_over &&
      notice("warn", "Earlier runs had effects that this run has not adopted.", [
        run.left_over.map((one, i) => [i > 0 && ", ", link(operationUrl(one), one.step_id)]),
        run.left_over_truncated && " and more",
      ]),
    waiting &&
      waiting.reason !== "unknown_operation" &&
      notice(ORDINARY_WAITS.includes(waiting.reason) ? "wait" : "warn", capitalize(waiting.message), advice),
  ];
}

/** @param {Task} task @param {Run} run */
function summary(task, run) {
  return facts({
    Handler: link(withQuery("#/runs", { handler: run.handler }), run.handler),
    Tenant: task.tenant_id !== "default" && task.tenant_id,
    Created: time(run.created_at, dateTime),
    Duration: duration(Date.parse(finalEntry(run)?.at ?? task.now) - Date.parse(run.created_at)),
    "Failed attempts": run.failures > 0 && `${run.failures}${run.max_attempts === 2 ** 31 - 1 ? ", without a limit" : ` of ${run.max_attempts}`}`,
    Build: run.build && code(run.build),
    "Given back by": run.refused_by?.join(", "),
    Deadline: time(run.deadline),
    Parent: run.parent && taskLink({ ...run.parent, tenant_id: task.tenant_id }),
    Failed: placesText(run.failing?.places) || null,
    Continues: run.continued_from && link(taskUrl({ ...task, run_id: run.continued_from }), `link ${run.link - 1}`),
    "Continued as": run.continued_as && link(taskUrl({ ...task, run_id: run.continued_as }), run.ended_by ? "its retry" : `link ${run.link + 1}`),
    Links: (run.continued_from || run.continued_as) && link(withQuery("#/runs", { tenant: task.tenant_id, task: task.task_id, continued: "true" }), "show all"),
    Labels: labels(run),
    "Run ID": code(run.run_id),
    "Trace ID": code(run.traceparent?.split("-")[1]),
  });
}

/** @param {Route} route @param {Task} task @param {Run} run @param {boolean} brief */
function lists(route, task, run, brief) {
  /** @template T @param {string} title @param {T[]} rows @param {Record<string, (row: T) => Child>} columns */
  function list(title, rows, columns) {
    const cut = rows.length > ROW_LIMIT && !route.query.has("all");
    const more = cut && link(here(route, { all: 1 }), `Last ${ROW_LIMIT}; show all ${count(rows.length)}`);
    return rows.length > 0 && card(title, table(cut ? rows.slice(-ROW_LIMIT) : rows, columns), more);
  }
  const calls = run.operations.filter(({ tool_name }) => tool_name !== CHILD_TOOL);
  const children = run.operations.filter(({ tool_name }) => tool_name === CHILD_TOOL);
  const nameOf = callNames(run);
  const runs = task.runs.filter((one) => one === run || !one.continued_as || one.status === "failed" || route.query.has("all"));
  const signals = task.signals.filter(({ consumed_by }) => !consumed_by || (consumed_by === run.run_id && !brief));
  return [
    list("Tool calls", calls, {
      Name: (call) => link(operationUrl(call), nameOf(call)),
      Status: callBadge,
      Tool: (call) => call.tool_name,
      Attempts: (call) => call.attempts,
      "Remote ID": (call) => code(call.remote_id),
    }),
    list("Child tasks", children, {
      Name: (child) => child.step_id,
      Status: (child) => badge(child.status === "dispatching" ? "running" : child.status),
      Task: (child) => child.remote_id && taskLink({ tenant_id: task.tenant_id, task_id: child.remote_id }),
    }),
    list("Signals", signals, {
      Name: ({ name }) => name,
      ID: ({ signal_id }) => code(signal_id),
      State: signalState,
      Payload: (signal) => "payload" in signal && json(signal.payload),
      Received: ({ at }) => time(at),
    }),
    list("Events", brief ? [] : eventsOf(task, run), {
      Event: ({ text, tone }) => [h("i.swatch", { class: tone }), text],
      By: ({ by }) => by,
      Time: ({ at }) => time(new Date(at).toISOString(), clock),
      Elapsed: ({ at }) => duration(at - Date.parse(run.created_at)),
    }),
    list("Runs of this task", runs.length > 1 ? runs : [], {
      Run: ({ run_id }) =>
        run_id === run.run_id ? [code(run_id), " (shown)"] : link(taskUrl({ ...task, run_id }), code(run_id)),
      Status: runBadge,
      Created: ({ created_at }) => time(created_at),
    }),
  ];
}

/** The user's message of a chat's turn. @param {Run} run */
function messageCard(run) {
  const [start] = [run.steps.find(({ name }) => name === "$chat:start")?.result].flat();
  const parts = [Object(start).message?.parts ?? []].flat();
  return parts.length > 0 && card("Message", block(parts.map((part) => part.text ?? `[${part.filename ?? "attachment"}]`).join("\n")));
}

/** @param {Route} route @returns {Promise<[Task, Run]>} */
async function load({ id, query }) {
  const runId = query.get("run");
  // Browsers remove "." and ".." from a path, so such tasks can only be read by run ID.
  if (!runId || !/^\.\.?$/.test(id)) {
    /** @type {Task} */
    const task = await getExact(path`/tasks/${id}`, { tenant: query.get("tenant") });
    const run = task.runs.find(({ run_id }) => !runId || run_id === runId);
    if (run) return [task, run];
  }
  /** @type {Task} */
  const task = await getExact(path`/runs/${String(runId)}`);
  return [task, task.runs[0]];
}

/** @param {Route} route @returns {Promise<View>} */
export async function runPage(route) {
  const [task, run] = await load(route);
  if (run.steps_truncated && route.query.has("all")) {
    /** @type {{items: Step[], truncated: boolean}} */
    const { items, truncated } = await getExact(path`/runs/${run.run_id}/steps`);
    Object.assign(run, { steps: items, steps_truncated: truncated });
  }
  const message = messageCard(run);
  const brief = !route.query.has("all") && ("$chat" in Object(run.input) || run.steps.some(({ name }) => isBookkeeping(name)));
  if (brief) run.steps = run.steps.filter(({ name }) => !isBookkeeping(name));
  const hasCheckpoint = Object.keys(run.checkpoint ?? {}).some((key) => !SDK_CHECKPOINT.includes(key));
  const saved = Object.entries(run.checkpoint ?? {}).find(([key]) => key === "$progress");
  const progress =
    run.status === "succeeded"
      ? payload("Output", json(run.output))
      : saved
        ? payload("Progress", json(saved[1]))
        : hasCheckpoint && payload("Checkpoint", json(run.checkpoint));
  const failure =
    run.status === "failed"
      ? payload("Failure", failureView(run.failure))
      : Boolean(run.last_failure) && payload("Last failed attempt", failureView(run.last_failure));
  return {
    title: task.task_id,
    badge: run.waiting?.reason === "approval" ? badge("needs approval", "wait") : runBadge(run),
    actions: runActions(task, run),
    body: [
      summary(task, run),
      h("div.stack", {}, notices(task, run), mailboxNotices(task), rollbackCard(task, run), failure),
      message,
      liveCards(run),
      timeline(task, run),
      stepsCard(route, run),
      !brief && h("div.columns", {}, payload("Input", json(run.input)), progress),
      lists(route, task, run, brief),
      brief && h("p", {}, link(here(route, { all: 1 }), "Show the chat's bookkeeping steps, input and events")),
    ],
  };
}
