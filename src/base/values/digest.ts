import { hash } from "node:crypto";

/**
 * A hash of 32 characters that does not depend on the order of fields. NaN and Infinity count as
 * `null`, so that a process that reads them as `null` derives the same idempotency keys.
 */
export function digestOf(value: unknown): string {
  return hash("sha256", canonical(value)).slice(0, 32);
}

function canonical(value: unknown): string {
  if (Array.isArray(value)) return `[${value.map(canonical).join()}]`;
  if (value === null || typeof value !== "object") return JSON.stringify(value) ?? "null";
  const members = Object.entries(value).filter(([, each]) => each !== undefined);
  members.sort(([a], [b]) => (a < b ? -1 : 1));
  return `{${members.map(([name, each]) => `${JSON.stringify(name)}:${canonical(each)}`).join()}}`;
}
