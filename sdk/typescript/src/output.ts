// The output of a task function.
import { Fail } from "./errors.js";
import { plain } from "./values.js";

/** Throws Fail if the output cannot be stored, because another attempt would repeat a plain job for nothing. */
export function plainOutput(value: unknown): unknown {
  try {
    return plain("the task's output", value);
  } catch (error) {
    throw new Fail((error as Error).message, { reason: "invalid_result" });
  }
}
