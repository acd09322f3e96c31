/**
 * Pins a change of many tasks to a revision, so that it covers only the tasks that a person was
 * asked about. Without a pin, it covers whatever matches when it begins.
 */
import type { Revision } from "../../store/store.ts";

/** @internal The key of the pin in options. Only the dashboard sets it. */
export const AS_OF: unique symbol = Symbol("as of");

/** Options that can have a pin. */
export interface Pinned {
  /** @internal Leaves out the tasks that did not match at this revision. */
  readonly [AS_OF]?: Revision | undefined;
}
