/**
 * Pins a change of many tasks to a revision, so that it covers only the tasks that a person was
 * asked about. Without a pin, it covers whatever matches when it begins.
 */
import type { Revision } from "../../store/store.ts";

/** @internal The key of the pin in options. Only the dashboard sets it. */
export const AS_OF: unique symbol = Symbol("as of");

/** @internal The key of the accepted warnings in a retry's options. Only the dashboard sets it. */
export const ACCEPTED: unique symbol = Symbol("accepted");

/** Options of a retry about whose warnings a person was asked. */
export interface Accepting {
  /** @internal The keys of the warnings that do not refuse the retry. */
  readonly [ACCEPTED]?: readonly string[] | undefined;
}

/** Options that can have a pin. */
export interface Pinned {
  /** @internal Leaves out the tasks that did not match at this revision. */
  readonly [AS_OF]?: Revision | undefined;
}
