// Worker start and stop hooks, and middleware.
import type { Operation } from "./app.js";

/** The function that a middleware is wrapping. */
export interface Invocation {
  kind: "task" | "step" | "tool" | "lookup";
  name: string;
  tenantId: string;
  taskId: string;
  runId: string;
  traceparent?: string;
  /** Set for a tool or lookup. */
  operation?: Operation;
}

/** Must return the result of `proceed()`. */
export type Middleware = (invocation: Invocation, proceed: () => Promise<unknown>) => unknown;

type Identity = Pick<Invocation, "tenantId" | "taskId" | "runId" | "traceparent">;

/** Calls `enter` inside the middleware, the first of which is the outermost. */
export function around(
  middleware: readonly Middleware[] | undefined,
  what: Pick<Invocation, "kind" | "name" | "operation">,
  { tenantId, taskId, runId, traceparent }: Identity,
  enter: () => unknown,
): unknown {
  if (!middleware?.length) return enter();
  const invocation = { ...what, tenantId, taskId, runId, traceparent };
  return middleware.reduceRight<() => unknown>((inner, outer) => () => outer(invocation, async () => inner()), enter)();
}

/** The middleware for the steps of each task's context. */
export const stepMiddleware = new WeakMap<object, readonly Middleware[]>();

/** Runs the hooks in reverse order. A failure does not prevent the others. */
export async function runStopHooks(hooks: readonly (() => unknown)[]): Promise<void> {
  for (const hook of hooks.toReversed()) {
    try {
      await hook();
    } catch (error) {
      console.error("a stop hook failed:", error);
    }
  }
}
