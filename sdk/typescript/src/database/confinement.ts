// Keeps the function of a transactional tool from writing outside its transaction.
import { AsyncLocalStorage } from "node:async_hooks";
import { Fail } from "../errors.js";

export const AFTER_RETURN = "used its transaction after it had returned; is an await missing?";

export class Confinement {
  over = false;
  /** For a library in which only an ID tells the tool's transaction from others. */
  transactionId?: string;
  private misuse?: Fail;

  /** `sources` are the objects through which the function could get a second connection. */
  constructor(readonly sources: unknown[]) {}

  refuse(
    problem = "cannot use a second connection, because each attempt would repeat those writes; use the transaction that it receives",
  ): never {
    throw (this.misuse = new Fail(`a transactional tool ${problem}`, { reason: "invalid_use" }));
  }

  async run(work: () => unknown): Promise<unknown> {
    try {
      const result = await current.run(this, async () => await work()); // a query builder starts only when it is awaited
      if (this.misuse) throw this.misuse; // the function caught it, and may believe that it has rolled back
      return result;
    } catch (error) {
      throw this.misuse ?? error; // a library may have wrapped it
    } finally {
      this.over = true;
    }
  }
}

const current = new AsyncLocalStorage<Confinement | undefined>();
const guarded = new WeakSet<object>();

export function unconfined<T>(work: () => T): T {
  return current.run(undefined, work);
}

/** Calls `check` before these methods, if the caller is a tool that is confined from `source`. */
export function guard(
  source: object,
  names: string[],
  check: (tool: Confinement, argument: never) => void = (tool) => tool.refuse(),
): void {
  if (guarded.has(source)) return;
  guarded.add(source);
  for (const name of names.filter((it) => it in source)) {
    const own = Object.hasOwn(source, name) ? Reflect.get(source, name) : undefined;
    Reflect.set(source, name, (...args: unknown[]) => {
      const tool = current.getStore();
      if (tool && !tool.over && tool.sources.includes(source)) check(tool, args[0] as never);
      return Reflect.apply(own ?? Object.getPrototypeOf(source)[name], source, args); // tracing may patch the prototype
    });
  }
}
