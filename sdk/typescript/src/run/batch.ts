// Executes a batch task. Inputs are validated and outputs encoded one by one, so that a bad one fails alone.
import type { Schema, Task } from "../app.js";
import type { Context } from "../context.js";
import { Fail, describe } from "../errors.js";
import { parseStable } from "../values/generated.js";
import { plainOutput } from "./output.js";
import { type WireRecord, kafkaRecord } from "../records.js";
import { noteDefaults } from "../tools/requests.js";
import { scope } from "./scope.js";
import { isObject } from "../values/values.js";

/** One result for each input, in order, where an Error fails its input. Nothing: all inputs succeed with null. */
 
export type BatchResults<Out> = readonly (Out | Error)[] | void;
export type BatchFunction<In, Out, Preserve extends boolean = true> = (
  ctx: Context<Preserve>,
  inputs: In[],
) => BatchResults<Out> | PromiseLike<BatchResults<Out>>;

export function isBatch(input: unknown): input is { $batch: { input: unknown; record?: WireRecord }[] } {
  return isObject(input) && Array.isArray(input.$batch);
}

function parse(schema: Schema<unknown> | undefined, given: unknown): unknown {
  try {
    return schema ? schema.parse(given) : given;
  } catch (error) {
    return new Fail(String(error), { reason: "invalid_input" });
  }
}

function result(outcome: unknown, task?: Task): { output?: unknown; failure?: Record<string, unknown> } {
  try {
    if (outcome instanceof Error) throw outcome;
    plainOutput(outcome, task); // only a check: the run encodes its whole output
    return { output: outcome ?? null };
  } catch (error) {
    // All results share the size limit of one output.
    return { failure: { ...describe(error, 0), traceback: undefined } };
  }
}

/** Returns the task function. A run that is no batch, as in the test runner, is treated as a batch of one. */
export function batched<In, Out, Preserve extends boolean>(
  run: BatchFunction<In, Out, Preserve>,
  schema: Schema<In> | undefined,
  task: () => Task | undefined,
) {
  const execute = async (ctx: Context<Preserve>, given: unknown): Promise<unknown> => {
    const sent = isBatch(given) ? given.$batch.map((entry) => entry.input) : [given];
    const inputs = parseStable(scope.getStore()!.run!.journal, sent, (all) => all.map((one) => parse(schema, one)));
    noteDefaults(sent, inputs);
    const valid = inputs.filter((input) => !(input instanceof Fail)) as In[];
    const records = isBatch(given) ? given.$batch.map(({ record }) => record && kafkaRecord(record)) : [ctx.record];
    ctx.records.push(...records.filter((_, index) => !(inputs[index] instanceof Fail)));
    const returned: unknown = (valid.length ? await run(ctx, [...valid]) : undefined) ?? valid.map(() => null);
    if (!Array.isArray(returned) || returned.length !== valid.length)
      throw new Fail(`a batch task must return nothing, or an array with one result for each of its ${valid.length} inputs`, {
        reason: "invalid_result",
      });
    let next = 0;
    const results = inputs.map((input) => result(input instanceof Fail ? input : returned[next++], task()));
    if (isBatch(given)) return { $batch: results };
    const { output, failure } = results[0] ?? {};
    if (failure) throw new Fail(String(failure.detail), { reason: String(failure.reason), data: failure.data });
    return output;
  };
  return Object.assign(execute, { toString: () => String(run) }); // the build ID is a digest of this text
}
