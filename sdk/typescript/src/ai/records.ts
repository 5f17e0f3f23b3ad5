// Journal entries that say what each tool call became, so that a later build replays it without the tool.
//
// An entry is named after the model's step and the call's ID.
import { isDeepStrictEqual } from "node:util";
import type { Run } from "../run/replay.js";
import { operationName } from "../tools/requests.js";
import { parsed } from "./arguments.js";
import type { AgentTask } from "./task.js";

/** It has either the name of a `step`, or the ledger tool of a `call` and in `$agent` the parts of its request. */
export interface CallRecord {
  agent: string;
  tool: string;
  step?: string;
  call?: string;
  $agent?: unknown;
  /** A hook has replaced invalid input. */
  repaired?: boolean;
}

/** A tool call of a model's response. `input` is the text that the model sent. */
export interface ModelCall {
  entry: string;
  agent: string;
  id: string;
  tool: string;
  input: string;
  /** This build's schema does not accept the input. */
  refused?: boolean;
}

/** The entry of a ledger call that is not in a recorded response, such as one in the messages of the prompt. */
export const UNNAMED = "$agent";
export const MAX_CALL_ID = 900;
const recordedTools = new WeakMap<Run, CallRecord[]>();

export function entryName(step: string, toolCallId: string): string {
  return `${UNNAMED}:${step}:${operationName("a tool call ID", toolCallId.slice(0, MAX_CALL_ID))}`;
}

/** Removes and returns the call that is to be executed. Parallel runs of an agent may use the same ID. */
export function takeCall({ pending }: AgentTask, agent: string, id: string, input: unknown): ModelCall | undefined {
  const calls = pending.filter((call) => call.agent === agent && call.id === id).reverse();
  const call = (calls.length > 1 && calls.find((one) => isDeepStrictEqual(parsed(one.input), input))) || calls[0];
  if (call) pending.splice(pending.indexOf(call), 1);
  return call;
}

/** Returns the entry that an earlier execution recorded, unless it has been replayed. */
export function findRecord({ run }: AgentTask, name: string): CallRecord | undefined {
  const value = run.journal.starts.get(run.nextName(name))?.value;
  return typeof value === "string" ? JSON.parse(value) : undefined;
}

/** Records or replays an entry, and returns its first text. */
export function record({ run }: AgentTask, name: string, entry: CallRecord): string {
  return run.start(run.create("value", name), JSON.stringify(entry));
}

/** Returns the tools that earlier executions of the run have called for this agent. */
export function toolsInJournal(run: Run, agent: string): string[] {
  let records = recordedTools.get(run);
  if (!records) {
    const entries = [...run.journal.starts.values()].filter(({ name }) => name.startsWith(`${UNNAMED}:`));
    const pairs = entries.map(({ value }): CallRecord => JSON.parse(String(value))).map(({ agent, tool }) => ({ agent, tool }));
    recordedTools.set(run, (records = [...new Map(pairs.map((pair) => [JSON.stringify(pair), pair])).values()]));
  }
  return records.flatMap((entry) => (entry.agent === agent ? entry.tool : []));
}
