/** Ranges and limits as BullMQ takes them. It passes them to Redis, so they may be text. */
import { invalid } from "./refusals.ts";

/** The number in a text of digits, as from a query string. Other values stay as they are. */
export function numberOf(given: unknown): unknown {
  return typeof given === "string" && /^-?\d+$/.test(given) ? Number(given) : given;
}

/** The arguments of `Array.slice` for `start` to `end` inclusive, where -1 is the last. */
export function sliceOf(start: unknown, end: unknown): { from: number; to: number } {
  const [from, last] = [positionOf("start", start), positionOf("end", end)];
  return { from, to: last === -1 ? Infinity : last + 1 };
}

function positionOf(field: string, given: unknown): number {
  const position = numberOf(given);
  if (Number.isInteger(position) || position === Infinity) return position as number;
  throw invalid(field, "a whole number", given);
}
