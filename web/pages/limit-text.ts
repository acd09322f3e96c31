/** What the number of a limit means, in words. */
import type { LimitAnswer } from "../../src/client/index.ts";
import { durationText } from "../parts/time.tsx";

type Detail = LimitAnswer["limit"];

/** The number of a limit, and what it counts. */
export interface Allowed {
  readonly kind: Detail["kind"];
  readonly budget?: true | undefined;
  readonly count: number;
  readonly perMs?: number | undefined;
}

/** As in "3 tasks". */
export function tasksText(count: number): string {
  return `${count.toLocaleString("en")} ${count === 1 ? "task" : "tasks"}`;
}

/** A number in a table, as in "20 in 1m". */
export function allowsText({ kind, budget, count, perMs = 0 }: Allowed): string {
  const number = count.toLocaleString("en");
  const texts = {
    running: `${number} at once`,
    unfinished: `${number} in progress`,
    starts: `${budget ? "a cost of " : ""}${number} in ${durationText(perMs)}`,
    ready: `${number} in a row`,
  };
  return texts[kind];
}

/** How many wait for the key with the longest line, or for the whole limit without keys. */
export function mostWaiting({ keyed, perKey, waiting }: Detail): number {
  return keyed ? Math.max(0, ...perKey.map((each) => each.waiting)) : waiting;
}

/**
 * How long a rate limit takes at least to start all that wait; the first `count` may start at once.
 * For other limits, that depends on how long the tasks will run, or what they will cost.
 */
export function timeText({
  kind,
  budget,
  count,
  perMs = 0,
  waiting,
}: Allowed & { readonly waiting: number }): string | undefined {
  if (kind !== "starts" || budget || !(count > 0 && waiting > count)) return undefined;
  return durationText(Math.floor((waiting - 1) / count) * perMs);
}
