// The deprecated setting `defaults`.

/** Declared for every task and tool, because a pod tells by it that the SDK has no older behaviour. */
export const DEFAULTS = "0.7";

export function checkDefaults(defaults: unknown): void {
  if (defaults === undefined || defaults === DEFAULTS) return;
  const fix = 'follow "Upgrading to 0.10.0" in the changelog, then remove the setting';
  throw new RangeError(`defaults ${JSON.stringify(defaults)} is no longer supported; ${fix}`);
}
