/** Lets the periodic diagnosis run the same readers as `doctor` and `why`, on smaller samples. */
import type { Store } from "./store.ts";

const brief = new WeakSet<Store>();

/** The size of a sample when somebody asks, and in the periodic diagnosis. */
export interface SampleSizes {
  readonly full: number;
  readonly brief: number;
}

/** Makes the readers of this view take brief samples. Other views of its store are not affected. */
export function sampleBriefly(view: Store): void {
  brief.add(view);
}

/** Whether the readers of this view take brief samples. */
export function isBrief(view: Store): boolean {
  return brief.has(view);
}

/** The size that applies to this view. */
export function sampleSize(view: Store, sizes: SampleSizes): number {
  return isBrief(view) ? sizes.brief : sizes.full;
}
