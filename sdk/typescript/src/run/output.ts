// The output of a task function.
import type { Task } from "../app.js";
import { encodeState } from "./entity.js";
import { Fail } from "../errors.js";
import { plain } from "../values/values.js";

/** Throws Fail if the output cannot be stored, because another attempt would repeat a plain job for nothing. */
export function plainOutput(value: unknown, task?: Task): unknown {
  try {
    if (task?.entity) return encodeState(task, value);
    return plain("the task's output", value, false, task && { what: `the output of ${task.name}`, preserve: task.preserveTypes, published: true });
  } catch (error) {
    throw new Fail((error as Error).message, { reason: "invalid_result" });
  }
}
