/**
 * Tells a percentage that etask has estimated from a workflow's steps from one that the handler has
 * reported. The mark is hidden from users' programs and from JSON, and copies of a view lack it.
 */
import type { MapsProgress } from "../records/entry-records.ts";

const ESTIMATE = Symbol("estimate");

/** What is known besides an estimated percentage. */
export interface Estimate {
  readonly maps: MapsProgress | undefined;
}

/** Marks the view of a progress record that has `bySteps`. */
export function markedAsEstimate<View extends object>(
  view: View,
  maps: MapsProgress | undefined,
): View {
  return Object.defineProperty(view, ESTIMATE, { value: { maps } satisfies Estimate });
}

/** Returns `undefined` unless the view is marked. */
export function estimateIn(view: object | undefined): Estimate | undefined {
  return view && Reflect.get(view, ESTIMATE);
}
