// Finds request fields that a tool's schema would strip, so that a build which knows them gets the call first.
const MAX_DEFERRED = 10_000;
const deferred = new Set<string>();

function isData(value: unknown): value is Record<string, unknown> {
  return Array.isArray(value) || (typeof value === "object" && value?.constructor === Object);
}

/** Returns the path of the first field of `sent` that `parsed` lacks. */
export function droppedField(sent: unknown, parsed: unknown): string | undefined {
  if (sent === parsed || !isData(sent) || !isData(parsed)) return undefined;
  // The schema renames or adds fields, so a missing one may be in use under another name.
  if (Object.keys(parsed).some((key) => !Object.hasOwn(sent, key))) return undefined;
  for (const [key, value] of Object.entries(sent)) {
    if (key.startsWith("$holdfast")) continue;
    if (!Object.hasOwn(parsed, key)) return key;
    const below = droppedField(value, parsed[key]);
    if (below !== undefined) return `${key}.${below}`;
  }
  return undefined;
}

/** Returns true the first time. A call comes back only if no other live build takes it. */
export function deferOnce(operationId: string): boolean {
  if (deferred.has(operationId)) return false;
  deferred.add(operationId);
  if (deferred.size > MAX_DEFERRED) deferred.delete(deferred.values().next().value as string);
  return true;
}
