// Reports failures to Sentry, if the application has initialized it.
import { scope } from "../run/scope.js";

interface SentryScope {
  captureException(error: unknown, hint: object): unknown;
  clearBreadcrumbs?(): unknown;
}

interface Strategy {
  getCurrentScope(): SentryScope;
  withIsolationScope<T>(work: (isolation: SentryScope) => T): T;
  withScope<T>(work: () => T): T;
}

/** All copies of Sentry's SDK share it. An import would need a dependency, and would miss a bundled copy. */
type Carrier = { version?: string } & Record<string, { acs?: Strategy } | undefined>;

const TAGS = ["handler", "tool", "step", "tenant_id", "task_id", "run_id", "operation_id"];

function findStrategy(): Strategy | undefined {
  const carrier = (globalThis as { __SENTRY__?: Carrier }).__SENTRY__;
  return carrier?.version ? carrier[carrier.version]?.acs : undefined;
}

/** Gives `work`, and everything that it starts, its own user, tags and breadcrumbs. */
export function isolated<T>(work: () => T): T {
  const strategy = findStrategy();
  if (!strategy) return work();
  return strategy.withIsolationScope((isolation) => {
    isolation.clearBreadcrumbs?.();
    return strategy.withScope(work);
  });
}

/** `message` is the run's context or a tool's invocation. Never throws. */
export function report(error: unknown, message: object): void {
  const strategy = findStrategy();
  if (!strategy) return;
  const fields = Object.entries(message).filter(([name]) => TAGS.includes(name));
  const tags = Object.fromEntries(fields.map(([name, value]) => [`holdfast.${name}`, value]));
  try {
    // Sentry's timers and sockets must not count as the task's.
    scope.run({}, () => strategy.getCurrentScope().captureException(error, { captureContext: { tags } }));
  } catch (failure) {
    console.error("cannot report a failure to Sentry:", failure);
  }
}
