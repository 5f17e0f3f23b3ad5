// Which run the calling code belongs to.
import { AsyncLocalStorage } from "node:async_hooks";
import type { Foreign } from "./foreign.js";
import type { Strands } from "./strands.js";

/** Empty inside a step. */
export interface Scope {
  foreign?: Foreign;
  strands?: Strands;
}

export const scope = new AsyncLocalStorage<Scope>();

export function insideStep(): boolean {
  const current = scope.getStore();
  return current !== undefined && !current.foreign;
}
