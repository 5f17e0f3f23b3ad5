// Generates the IDs of tasks, requests and signals.
import { randomUUID } from "node:crypto";

/** A version 7 UUID. These are ordered by time, so PostgreSQL adds them to index pages that are in its cache. */
export function newId(): string {
  const time = Date.now().toString(16).padStart(12, "0");
  return `${time.slice(0, 8)}-${time.slice(8)}-7${randomUUID().slice(15)}`;
}
