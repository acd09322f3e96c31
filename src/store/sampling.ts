/**
 * Lets the periodic diagnosis run the same code as `etask doctor` and `why`, on smaller samples.
 *
 * The diagnosis reads through one store object of its own, the *view*, and calls `useSmallSamples`
 * on it before each check. Code that reads through a store asks `sampleSize` how much to read. To
 * cover other keys in each check, it can use `sampleIteration`, or leave itself a `SampleNote`,
 * such as the key at which to continue. Notes only choose what is read: every finding rests on
 * reads of its own check.
 */
import type { Store } from "./store.ts";

type Notes = Map<object, Map<string, unknown>>;

/** The state of the successive checks through one view. `kept` has the current check's notes. */
interface Series {
  readonly iteration: number;
  /** The last check's notes. Kept separate, so that all readers of a check make the same reads. */
  readonly recalled: Notes;
  readonly kept: Notes;
}

const series = new WeakMap<Store, Series>();

/** The size of a sample when somebody asks, and in the periodic diagnosis. */
export interface SampleSizes {
  readonly full: number;
  readonly small: number;
}

/** Begins a check whose readers take small samples. Other views of the store are not affected. */
export function useSmallSamples(view: Store): void {
  const { iteration = -1, kept = new Map() } = series.get(view) ?? {};
  series.set(view, { iteration: iteration + 1, recalled: kept, kept: new Map() });
}

/** Whether the readers of this view take small samples. */
export function usesSmallSamples(view: Store): boolean {
  return series.has(view);
}

/** The size that applies to this view. */
export function sampleSize(view: Store, sizes: SampleSizes): number {
  return usesSmallSamples(view) ? sizes.small : sizes.full;
}

/** The number of earlier checks through this view; always 0 for full samples. */
export function sampleIteration(view: Store): number {
  return series.get(view)?.iteration ?? 0;
}

/** What one check with small samples leaves for the next. A full sample recalls nothing. */
export class SampleNote<Value> {
  /** What the previous check has kept. */
  recall(view: Store, subject = ""): Value | undefined {
    return series.get(view)?.recalled.get(this)?.get(subject) as Value | undefined;
  }

  /** Keeps a value for the next check only. */
  keep(view: Store, value: Value, subject = ""): void {
    const kept = series.get(view)?.kept;
    kept?.set(this, (kept.get(this) ?? new Map()).set(subject, value));
  }
}
