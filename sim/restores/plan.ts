/** When and how the store of a world returns to an earlier state. */
import { chanceFor } from "../engine/chance.ts";

/** One failover or restore. Its three times follow each other. */
export interface Restore {
  /** The last moment that is kept. */
  readonly at: number;
  /** For how long the store goes on with writes that it will lose. */
  readonly lostMs: number;
  /** For how long it is away then. */
  readonly awayMs: number;
  /** Meanwhile requests get no answer. Default: they are refused. */
  readonly isSilent?: boolean;
  /** All leases end when it is back. Default: each has its full time again. */
  readonly endsLeases?: boolean;
  /** The lost revisions are used again. Default: revisions jump ahead. */
  readonly repeats?: boolean;
  /** Processes that have seen lost writes get the verdict `unknown`. Default: `lost`. */
  readonly isUnknown?: boolean;
  /** The probability that a process is killed, and started when the store is back. Default 0. */
  readonly restarts?: number;
}

/** What a mode allows. */
export interface RestoreBounds {
  /** The first restore keeps the writes until a moment between these two. */
  readonly from: number;
  readonly until: number;
  readonly mayRepeat: boolean;
}

/** The modes that every kind of world has. */
export interface WorldOptions {
  /** Its store returns to an earlier state, once or twice. */
  readonly restores?: boolean | undefined;
  /** Its faults are aimed. For hooks, replace, deploys and the operator; other worlds ignore it. */
  readonly aimed?: boolean | undefined;
}

/** The restores of a seed. */
export function restoresOf(seed: number, { from, until, mayRepeat }: RestoreBounds): Restore[] {
  const chance = chanceFor(seed, "restores");
  const repeats = chance.happens(0.4) && mayRepeat;
  const restoreAt = (at: number): Restore => ({
    at,
    lostMs: chance.between(0, chance.pick([30, 500, 2_000, 2_000, 6_000])),
    awayMs: chance.pick([20, 20, 300, 1_000, 1_000, 8_000, 35_000]),
    isSilent: chance.happens(0.5),
    endsLeases: chance.happens(0.25),
    repeats,
    isUnknown: chance.happens(0.15),
    restarts: chance.pick([0, 0, 0, 0.5, 1]),
  });
  const first = restoreAt(chance.between(from, until));
  if (chance.happens(0.7)) return [first];
  return [first, restoreAt(endOf(first) + chance.pick([1, 30, 500, 3_000]))];
}

/** When the store is back. */
export function endOf({ at, lostMs, awayMs }: Restore): number {
  return at + lostMs + awayMs;
}
