/** Validates the arguments of `ctx.progress`, and builds the write that stores the progress. */

import { InvalidOptionsError } from "../../base/errors.ts";
import { checkGetters } from "../../base/events/lost-getters.ts";
import { shown } from "../../base/values/options.ts";
import { outputOf, type PayloadRules } from "../../base/values/payload.ts";
import { type Part, put, type Write } from "../../store/part.ts";
import { taskKey } from "../keys/keyspace.ts";
import { encodeRecord, type ProgressRecord } from "../records/records.ts";
import { type Attempt, attemptHolds } from "./attempt.ts";

/** A percentage as it is stored: clamped to 0 to 100, rounded to 4 decimals. */
export function clampPercent(percent: number): number {
  return Math.round(Math.min(100, Math.max(0, percent)) * 10_000) / 10_000;
}

/** The progress that is computed from a task's steps. */
export type StepsProgress = Pick<ProgressRecord, "percent"> & {
  readonly maps: ProgressRecord["maps"];
};

/** Highest progress computed from a task's steps; only the task's own end makes it 100. */
export const STEPS_PERCENT_MAX = 99;

/**
 * A reported percentage; `undefined` for NaN, which `done / total` is when there is nothing to do.
 *
 * @throws InvalidOptionsError (`INVALID_OPTIONS`) when `percent` is not a number.
 */
export function percentIn(percent: unknown): number | undefined {
  if (typeof percent === "number") return Number.isNaN(percent) ? undefined : percent;
  throw new InvalidOptionsError(`progress must be a number from 0 to 100; got ${shown(percent)}.`);
}

/**
 * Normalizes the arguments of `ctx.progress` to `[percent, detail]`. A lone object or non-numeric
 * string is the detail.
 */
export function reportIn(first: unknown, second: unknown): [number | undefined, unknown] {
  // Text such as "50" is a percentage of the wrong type.
  const isText = typeof first === "string" && Number.isNaN(Number(first));
  const isDetail = second === undefined && (isText || (typeof first === "object" && first));
  if (isDetail) return [undefined, first];
  return [first === undefined && second !== undefined ? undefined : percentIn(first), second];
}

/** Largest detail of a progress report, as JSON. */
export const PROGRESS_DETAIL_BYTES_MAX = 16_384;

/** A copy of the detail of a progress report. @throws NotJsonError or PayloadTooLargeError */
export function detailOf(detail: unknown): unknown {
  return outputOf(detail, DETAIL_RULES, checkGetters);
}

const DETAIL_RULES: PayloadRules = {
  what: "detail",
  of: "a progress report",
  bytesMax: PROGRESS_DETAIL_BYTES_MAX,
};

/** Records progress. Commit it with {@link attemptHolds}, alone or with an outcome. */
export function progressWrite(id: string, progress: ProgressRecord): Write {
  return put(taskKey(id, "progress"), encodeRecord(progress));
}

/** A part that records progress only while the attempt still holds its task. */
export function progressPart(
  attempt: Pick<Attempt, "id" | "fence">,
  progress: ProgressRecord,
): Part {
  return {
    guards: [attemptHolds(attempt)],
    writes: [progressWrite(attempt.id, progress)],
    witness: taskKey(attempt.id, "progress"),
  };
}
