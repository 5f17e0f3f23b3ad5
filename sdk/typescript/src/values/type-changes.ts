// Values that JSON would turn into another type: their tagged forms under preserveTypes, and otherwise a warning.
import { types } from "node:util";

const TAG = "$holdfast";
// Names and keys may come from data.
const MAX_SUBJECTS = 1000;
const MAX_FIELDS = 20;
const warned = new Map<string, Set<string>>();

/** Code of an App that will get a value. */
export interface Receiver {
  /** Names the step, tool or task. Names that differ only in a key, such as "load:42", count as one. */
  what: string;
  preserve?: boolean;
  /** A schema restores the types. */
  converts?: boolean;
  /** Its schema is not known. */
  byName?: boolean;
  /** Neither an App nor the caller has chosen `preserve`, so a change of type is an error. */
  undecided?: boolean;
  /** Other programs read the value too, and expect a number where rounding has given -0. */
  published?: boolean;
}

/** Whether an App with preserveTypes has a task in this process, and the tools of such Apps. `tasks` is unset if no App has one. */
export const preserving: { tasks?: boolean; tools: Set<string> } = { tools: new Set() };

export function namedReceiver(what: string, preserve = preserving.tasks): Receiver {
  return { what, preserve, byName: true, undecided: preserve === undefined };
}

/** `preserve` is the sender's setting. A tool of no App may be a remote service, which cannot read tags. */
export function receiverOf(
  part: "input" | "request",
  target: { name: string; preserveTypes?: boolean; input?: unknown } | string,
  preserve = preserving.tasks,
): Receiver | undefined {
  if (typeof target === "string") {
    if (part === "input") return namedReceiver(`the input of ${target}`, preserve);
    return preserve ? namedReceiver(`the request of ${target}`, preserving.tools.has(target)) : undefined;
  }
  return { what: `the ${part} of ${target.name}`, preserve: target.preserveTypes, converts: Boolean(target.input) };
}

function tagged(value: unknown): object | undefined {
  if (typeof value === "bigint") return { [TAG]: "$bigint", value: String(value) };
  if (types.isDate(value)) return { [TAG]: "$datetime", value: value.toISOString() };
  if (!types.isUint8Array(value)) return undefined;
  return { [TAG]: Buffer.isBuffer(value) ? "$bytes" : "$bytearray", value: Buffer.from(value).toString("base64") };
}

function changes(value: unknown): boolean {
  if (typeof value === "bigint") return Number.isSafeInteger(Number(value));
  if (typeof value !== "object" || value === null || Array.isArray(value)) return false;
  if (types.isDate(value)) return !Number.isNaN(value.getTime()); // an invalid one is refused
  const prototype = Object.getPrototypeOf(value);
  return prototype !== null && Object.getPrototypeOf(prototype) !== null;
}

/** Watches the encoding of one value. */
export class TypeChanges {
  private found?: Map<string, string>;
  private avoidable = false;

  constructor(private readonly receiver: Receiver) {}

  /** Returns what to store for `original`, whose JSON form is `form`. */
  visit(original: unknown, form: unknown, field: () => string): unknown {
    if (Object.is(original, -0) && this.receiver.preserve && !this.receiver.published) return { [TAG]: "$float", value: "-0" };
    if (!changes(original)) return form;
    const tag = tagged(original);
    if (tag && this.receiver.preserve) return tag;
    if (this.receiver.byName && !tag) return form;
    if (this.receiver.converts || (this.found?.size ?? 0) >= MAX_FIELDS) return form;
    const arrives = typeof form === "object" ? "plain object" : typeof form === "bigint" ? "number" : typeof form;
    const change = `is a ${Object(original).constructor?.name} and arrives as a ${arrives}`;
    if (this.receiver.undecided)
      throw new TypeError(
        `${field()} ${change}. This process has no App, so pass preserveTypes to the Client or enqueue(): ` +
          "true keeps types for a receiver in TypeScript or Python, and false sends plain JSON",
      );
    (this.found ??= new Map()).set(field(), change);
    this.avoidable ||= tag !== undefined;
    return form;
  }

  warn(): void {
    if (!this.found) return;
    const subject = this.receiver.what.replace(/[:#][^"]*|[0-9a-f-]{32,}|(?<=[-_ ./])\d+/g, "");
    if (!warned.has(subject) && warned.size < MAX_SUBJECTS) warned.set(subject, new Set());
    const known = warned.get(subject);
    const fresh = [...this.found].filter(([field]) => known && known.size < MAX_FIELDS && !known.has(field) && known.add(field));
    if (!fresh.length) return;
    const setting = this.receiver.byName
      ? "preserveTypes on the App or Client keeps types for tasks and for the App's own tools"
      : "Remove preserveTypes: false from the App";
    const fix = this.avoidable ? setting : "Convert it to plain data yourself";
    console.warn("TypeChangeWarning: %s changes type: %s. %s", this.receiver.what, fresh.map((change) => change.join(" ")).join("; "), fix);
  }
}

function untagged(tag: unknown, value: unknown): unknown {
  if (typeof value === "string") {
    if (tag === "$datetime") return /(Z|[-+]\d\d:\d\d)(\[.*])?$/.test(value) ? new Date(value.replace(/\[.*/, "")) : value;
    if (tag === "$float") return Number(value);
    if (tag === "$bytes") return Buffer.from(value, "base64");
    if (tag === "$bytearray") return new Uint8Array(Buffer.from(value, "base64"));
    if (tag === "$bigint" && /^-?\d{1,400}$/.test(value)) return BigInt(value);
  }
  // The other tags are Python's, for types that JavaScript lacks.
  if (tag === "$dict" && Array.isArray(value) && value.every(Array.isArray)) return Object.fromEntries(value as [string, unknown][]);
  return /^\$(decimal|uuid|date|time|timedelta|tuple|set|frozenset)$/.test(String(tag)) ? value : undefined;
}

/** Replaces tagged objects with their values. Parts without a tag are shared with the argument. */
export function revive(value: unknown): unknown {
  if (typeof value !== "object" || value === null) return value;
  const fields = value as Record<string, unknown>;
  const keys = Object.keys(fields);
  let copy = fields;
  for (const key of keys) {
    const item = revive(fields[key]);
    if (item === fields[key]) continue;
    if (copy === fields) copy = (Array.isArray(value) ? [...value] : { ...fields }) as Record<string, unknown>;
    copy[key] = item;
  }
  return (keys.length === 2 && typeof copy[TAG] === "string" ? untagged(copy[TAG], copy.value) : undefined) ?? copy;
}
