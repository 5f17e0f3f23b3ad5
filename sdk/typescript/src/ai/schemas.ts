// Records the verdicts of schemas, whose refinements and transforms are functions of the application.
import { createHash } from "node:crypto";
import { isDeepStrictEqual } from "node:util";
import { asSchema, type Validation } from "ai";
import { warn } from "../errors.js";
import { isObject } from "../values/values.js";
import { difference, type Difference, parsed, patched, storable } from "./arguments.js";
import { type Codec, memoized } from "./memo.js";
import { fromJson } from "./response.js";

export interface Output {
  name: string;
  parseCompleteOutput(options: { text: string }, context: unknown): Promise<unknown>;
  parsePartialOutput(options: { text: string }): Promise<unknown>;
}

const outputs = new WeakSet<Output>();
const digest = (value: unknown) => createHash("sha256").update(JSON.stringify(value) ?? "").digest("base64url").slice(0, 11);

/** Stores only what validation has changed, because the model's step has the rest. */
function changes(name: string, sent: unknown): Codec<unknown> {
  return {
    dump(value) {
      try {
        const json = storable(name, value);
        if (isDeepStrictEqual(json, sent) && JSON.stringify(json) === JSON.stringify(sent)) return {};
        const changed = difference(sent, json);
        return { changed: JSON.stringify(patched(sent, changed)) === JSON.stringify(json) ? changed : { is: json } };
      } catch {
        return void warn(`a replay will call ${name} again, because its result cannot be stored`);
      }
    },
    load: ({ changed }) => ({ result: fromJson(changed ? patched(sent, changed as Difference) : sent) }),
  };
}

/** Validates a tool's input once. A rejection stands, and so does a value until the schema changes. */
export async function validateOnce(name: string, schema: ReturnType<typeof asSchema>, sent: unknown): Promise<Validation> {
  const [version, values] = [digest(await schema.jsonSchema), changes(name, sent)];
  const validate = async (): Promise<Validation> => (await schema.validate?.(sent)) ?? { success: true, value: sent };
  return memoized(name, digest(sent), validate, {
    dump(result) {
      if (!result.success) return { rejected: String(result.error?.message) };
      const record = values.dump(result.value);
      return record && { ...record, version };
    },
    load(record) {
      if (typeof record.rejected === "string") return { result: { success: false, error: new Error(record.rejected) } };
      return record.version === version ? { result: { success: true, value: values.load(record)!.result } } : undefined;
    },
  });
}

/** Returns an output specification whose accepted answers stand when its schema changes. */
export function recordedOutput(agent: string, output: Output): Output {
  if (outputs.has(output) || output.name === "text") return output;
  const once = (name: string, text: string, parse: () => Promise<unknown>) => memoized(name, digest(text), parse, changes(name, parsed(text)));
  const own: Output = Object.create(output);
  own.parseCompleteOutput = (answer, context) => once(`${agent}:output`, answer.text, () => output.parseCompleteOutput(answer, context));
  if (!["object", "json", "choice"].includes(output.name))
    own.parsePartialOutput = (answer) => once(`${agent}:partial output`, answer.text, () => output.parsePartialOutput(answer));
  outputs.add(own);
  return own;
}

/** Returns whether a schema may call a function of the application. Only Zod 4 shows that it does not. */
export function hasOwnCode(schema: unknown): boolean {
  if (!Object(schema)._zod) return asSchema(schema).validate !== undefined;
  const parts = new Set<unknown>([schema]);
  for (const part of parts) {
    if (!isObject(part) && !Array.isArray(part)) continue;
    const fields = Object(part)._zod?.def ?? part;
    if (fields.check === "custom" || ["transform", "lazy"].includes(fields.type)) return true;
    for (const key of Object.keys(fields)) if (key !== "defaultValue") parts.add(fields[key]);
  }
  return false;
}
