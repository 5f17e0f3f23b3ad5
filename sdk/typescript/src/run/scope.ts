// Which run the calling code belongs to.
import { AsyncLocalStorage } from "node:async_hooks";
import type { Foreign } from "./foreign.js";
import type { Origin } from "../worker/logs.js";
import type { Run } from "./replay.js";
import type { Strands } from "./strands.js";

/** What the context tells the code of a step. */
export interface Attempt {
  number: number;
  isLast: boolean;
  step: string;
  /** Returns false once the attempt has ended. */
  restartTimeout(): boolean;
}

/** A step or tool has only `origin`, `writeChunk` and `attempt`. */
export interface Scope {
  run?: Run;
  foreign?: Foreign;
  strands?: Strands;
  origin?: Origin;
  /** The enclosing calls of functions that an agent adapter records. */
  memos?: { noteAction(): void }[];
  writeChunk?: (value: unknown) => void;
  attempt?: Attempt;
  /** In a step with an undo: the unfinished branches of each rejected Promise.all(). */
  leftRunning?: Set<Promise<unknown>>;
}

export const scope = new AsyncLocalStorage<Scope>();

export function insideStep(): boolean {
  const current = scope.getStore();
  return current !== undefined && !current.foreign;
}
