// Compares the pointers of a tool's limits with the schema of its requests, when the tool is registered.
import { warn } from "../errors.js";
import { isObject } from "../values/values.js";

const AMOUNT = /^\d{1,16}(\.\d{1,40})?(e[+-]?\d{1,2})?$/i;
const MAX_DEPTH = 50;

interface Limits {
  budgetOf?: string;
  keyBy?: string;
}

const pathOf = (pointer: string) => pointer.split("/").slice(1).map((name) => name.replaceAll("~1", "/").replaceAll("~0", "~"));
const at = (value: unknown, path: string[]) => path.reduce((outer, name) => (isObject(outer) ? outer[name] : undefined), value);

/** Returns the default, or undefined, for each way in which a value of this JSON Schema can have something at the path. */
function matches(schema: unknown, path: string[], depth = 0): unknown[] {
  if (!isObject(schema) || depth > MAX_DEPTH) return [undefined];
  const own = at(schema.default, path) ?? [];
  const inner = (part: unknown, rest: string[]) => [own, ...matches(part, rest, depth + 1)].flat();
  const choices = schema.anyOf ?? schema.oneOf ?? schema.allOf;
  if (Array.isArray(choices)) return choices.flatMap((choice) => inner(choice, path));
  if (!path.length || typeof schema.type !== "string" || schema.type === "array") return inner(undefined, path);
  const field = at(schema.properties, path.slice(0, 1));
  if (field !== undefined) return inner(field, path.slice(1));
  const more = schema.additionalProperties ?? !schema.properties;
  return schema.type === "object" && more ? inner(more, path.slice(1)) : [];
}

/** Returns the JSON Schema of what a validator accepts, if it can state one. */
export function inputSchemaOf(validator: unknown): unknown {
  const converter = at(Object(validator)["~standard"], ["jsonSchema"]) as { input(options: object): unknown } | undefined;
  const options = { unrepresentable: "any" }; // Zod would throw for a bigint
  try {
    return converter?.input({ target: "draft-2020-12", libraryOptions: options }) ?? Object(validator).toJSONSchema?.({ io: "input", ...options });
  } catch {
    return undefined;
  }
}

/**
 * Warns of a pointer that no request can match. Returns the default of the amount, if it has one: a request leaves out
 * what the caller did not set, so the pod cannot know that amount otherwise.
 */
export function checkPointers(tool: string, limits: Limits, schemaOfRequests: () => unknown): string | undefined {
  let amounts: string[] = [];
  for (const option of ["budgetOf", "keyBy"] as const) {
    const pointer = limits[option];
    if (typeof pointer !== "string" || !pointer.startsWith("/")) continue;
    const schema = schemaOfRequests();
    const found = matches(schema, pathOf(pointer));
    const fields = Object.keys(Object(at(schema, ["properties"]))).map((name) => `/${name}`);
    if (!found.length) warn(`tool ${tool}: ${option} = ${pointer} matches nothing in its requests, whose fields are: ${fields.join(", ")}`);
    if (option === "budgetOf") amounts = found.map(String).filter((text) => AMOUNT.test(text));
  }
  return amounts.sort((a, b) => Number(b) - Number(a))[0];
}

/** The names of each application's tools whose budget has a number as its key. */
export const numericKeys = new WeakMap<object, string[]>();

/** Returns whether the schema has only numbers at the pointer. It may then coerce several strings to one of them. */
export function isNumberAt(schema: unknown, pointer: string): boolean {
  const field = pathOf(pointer).reduce((outer, name) => at(outer, ["properties", name]), schema);
  const choices = at(field, ["anyOf"]);
  const types = (Array.isArray(choices) ? choices : [field]).map((one) => at(one, ["type"])).filter((type) => type !== "null");
  return types.length > 0 && types.every((type) => type === "number" || type === "integer");
}
