// Which part of which run the calling code belongs to.
import { AsyncLocalStorage } from "node:async_hooks";
import type { Foreign } from "./foreign.js";

/** A branch that ctx.race() started from a function, with everything that it starts. */
export class Branch {
  cut = false;
  private readonly parent = scope.getStore()?.branch;

  get lost(): boolean {
    return this.cut || this.parent?.lost === true;
  }
}

export interface Scope {
  /** Absent inside a step. */
  foreign?: Foreign;
  branch?: Branch;
}

export const scope = new AsyncLocalStorage<Scope>();

export function insideStep(): boolean {
  const current = scope.getStore();
  return current !== undefined && !current.foreign;
}
