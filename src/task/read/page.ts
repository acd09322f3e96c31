import type { Revision } from "../../store/store.ts";

/** One page of a list. */
export interface Page<Item> {
  readonly items: readonly Item[];
  /** Pass it to get the next page; absent on the last one. */
  readonly cursor: string | undefined;
  /** The revision at which the page, or its last part, was read. */
  readonly revision: Revision;
}
