import { row, shown } from "../peers/report/markdown.ts";

/** The share of the first minute's starts that the last needs. Fair tasks are few, so they vary. */
const STARTS_SHARE_MIN = { plainStarts: 0.95, fairStarts: 0.8 };
const PAUSE_MS_MAX = 2_000;
/** Within a round, customers differ by one start. Two workers may add another. */
const SPREAD_MAX = 2;

/** What all workers of a store have done in one minute. */
export interface Minute {
  readonly plainStarts: number;
  readonly fairStarts: number;
  readonly pauseMs: number;
  /** The starts since the beginning, of the customers with the fewest and the most. */
  readonly fewest: number;
  readonly most: number;
  readonly trafficBytes: number;
}

/** The head of the table of minutes. */
export const MINUTES_HEAD: string =
  "| | minute | plain starts | fair starts | longest pause, ms | starts of a customer so far " +
  "| MB of traffic |\n|---|---:|---:|---:|---:|---:|---:|";

/** A row of that table. */
export function minuteRow(title: string, number: number, minute: Minute): string {
  const { plainStarts, fairStarts, pauseMs, fewest, most, trafficBytes } = minute;
  const counts = [number, plainStarts, fairStarts, Math.round(pauseMs)].map(String);
  return row([title, ...counts, `${fewest} to ${most}`, shown(trafficBytes / 1e6)]);
}

/** Why a run was not steady; empty if it was. */
export function whyUnsteady(minutes: readonly Minute[]): string[] {
  const reasons: string[] = [];
  for (const kind of ["plainStarts", "fairStarts"] as const) {
    const [first = 0, last = 0] = [minutes[0]?.[kind], minutes.at(-1)?.[kind]];
    if (last < first * STARTS_SHARE_MIN[kind]) reasons.push(`starts fell from ${first} to ${last}`);
  }
  const pauseMs = Math.max(...minutes.map((minute) => minute.pauseMs));
  if (pauseMs > PAUSE_MS_MAX) reasons.push(`a slot was free for ${shown(pauseMs)} ms`);
  const spread = Math.max(...minutes.map(({ fewest, most }) => most - fewest));
  if (spread > SPREAD_MAX) reasons.push(`customers were ${spread} starts apart`);
  return reasons;
}
