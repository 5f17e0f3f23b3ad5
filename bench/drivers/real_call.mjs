// The effect of bench/real_calls.py, for holdfast and for Restate.
import { setTimeout as sleep } from "node:timers/promises";

/** @type {Record<string, number>} */
export const DURATIONS_MS = { real: 200, slow: 1500 };

/**
 * Returns about 1 kB that does not compress.
 * @param {string} kind
 * @param {number} n
 */
export async function realCall(kind, n) {
  await sleep(DURATIONS_MS[kind]);
  const line = (/** @type {unknown} */ _, /** @type {number} */ quantity) => ({
    sku: crypto.randomUUID(),
    quantity,
    note: crypto.randomUUID(),
  });
  return { id: crypto.randomUUID(), n, lines: Array.from({ length: 8 }, line) };
}
