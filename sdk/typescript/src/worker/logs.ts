// Turns what an application prints into records for the pod (sdk/worker-protocol.md, "Logs").
import { scope } from "../run/scope.js";

/** The IDs of the code that is executing. Field names are those of the pod's log. */
export interface LogContext {
  tenant_id: string;
  task_id: string;
  run_id: string;
  step?: string;
  operation_id?: string;
  trace_id?: string;
  /** The task has logged the same lines before. */
  replaying: boolean;
}

/** Returns the current LogContext of a task, step or tool call. `subject` is the ID of its run or operation. */
export type Origin = { (): LogContext; subject?: string };

interface Message {
  tenant_id: string;
  task_id: string;
  run_id: string;
  traceparent?: string | null;
  operation_id?: string;
}

/** With escapes, a text of this length fits the pod's limit of 1 MiB. */
const MAX_CHARACTERS = 160_000;

export function originOf(message: Message, step?: string, replaying = () => false): Origin {
  const origin = () => {
    const { tenant_id, task_id, run_id, operation_id } = message;
    const trace_id = message.traceparent?.slice(3, 35);
    const name = step ?? operation_id?.split(`/${run_id}/`)[1]?.replace(/\/\d+$/, "");
    return { tenant_id, task_id, run_id, step: name, operation_id, trace_id, replaying: replaying() };
  };
  origin.subject = message.operation_id ?? message.run_id;
  return origin;
}

/** The IDs of the calling task, step or tool, for a logger that does not write through `process.stdout`, such as pino. */
export function logContext(): LogContext | undefined {
  return scope.getStore()?.origin?.();
}

function record(text: string, level: string | undefined, context?: LogContext): string {
  const half = MAX_CHARACTERS / 2;
  if (text.length > MAX_CHARACTERS)
    text = `${text.slice(0, half)}[${text.length - MAX_CHARACTERS} characters omitted]${text.slice(-half)}`;
  text = Buffer.from(text.replace(/\n$/, "")).toString().replaceAll("\0", "\ufffd"); // also replaces lone surrogates
  return `\x1e${JSON.stringify({ ...context, text, level })}\n`;
}

/** Makes each write to standard output or error one log event. `console` writes a message with its stack at once. */
export function captureOutput(): void {
  let level: string | undefined;
  for (const name of ["warn", "error"] as const) {
    const original = console[name];
    console[name] = (...args: unknown[]) => {
      level = name;
      try {
        original.apply(console, args);
      } finally {
        level = undefined;
      }
    };
  }
  for (const stream of [process.stdout, process.stderr]) {
    const write = stream.write.bind(stream) as (...args: unknown[]) => boolean;
    stream.write = (chunk: string | Uint8Array, ...rest: unknown[]) => {
      const context = logContext();
      if (!context && !level) return write(chunk, ...rest);
      const text = typeof chunk === "string" ? chunk : Buffer.from(chunk).toString();
      const done = rest.find((argument) => typeof argument === "function");
      return write(!text || context?.replaying ? "" : record(text, level, context), done);
    };
  }
}
