/** What the number of a limit means, in words. */
import type { LimitAnswer } from "../../src/client/index.ts";
import { durationText } from "../parts/time.tsx";

type Detail = LimitAnswer["limit"];

/** The number of a limit, and what it counts. */
export interface Allowed {
  readonly kind: Detail["kind"];
  readonly count: number;
  readonly perMs?: number | undefined;
}

/** As in "3 tasks". */
export function tasksText(count: number): string {
  return `${count.toLocaleString("en")} ${count === 1 ? "task" : "tasks"}`;
}

/** A number in a table, as in "20 in 1m". */
export function allowsText({ kind, count, perMs = 0 }: Allowed): string {
  const number = count.toLocaleString("en");
  const texts = {
    running: `${number} at once`,
    unfinished: `${number} in progress`,
    starts: `${number} in ${durationText(perMs)}`,
    ready: `${number} in a row`,
  };
  return texts[kind];
}

/** How many wait for the key with the longest line, or for the whole limit without keys. */
export function mostWaiting({ keyed, perKey, waiting }: Detail): number {
  return keyed ? Math.max(0, ...perKey.map((each) => each.waiting)) : waiting;
}

/**
 * How long it takes at least until all that wait have started. `undefined`: nobody waits, or it is
 * not known how long such tasks run.
 */
export function timeText({
  kind,
  count,
  perMs = 0,
  waiting,
  runMs,
}: Allowed & { readonly waiting: number; readonly runMs: number | undefined }): string | undefined {
  const eachMs = kind === "starts" ? perMs : kind === "running" ? runMs : undefined;
  if (waiting === 0 || eachMs === undefined || !(count > 0)) return undefined;
  return durationText((waiting / count) * eachMs);
}
