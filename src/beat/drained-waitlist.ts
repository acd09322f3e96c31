/**
 * A drained agent accepts only tasks with the option `whileDrained`. The Beat (`callers.ts`) must
 * find those in the agent's waitlist, the index of tasks that wait for it, where they may be
 * behind any number of other tasks.
 *
 * The index does not show the option, so each task has to be read. To avoid repeating that, a
 * search that finds nothing remembers its revision, and later searches skip the older entries.
 */
import { mapConcurrent } from "../base/async/map-concurrent.ts";
import { type KeyRange, pagesOf } from "../store/range.ts";
import type { Entry, Revision, Store } from "../store/store.ts";
import { parseCallKey } from "../task/keys/call-keys.ts";
import { runsWhileDrained } from "../task/nodes/nodes.ts";

/** The waitlist of one drained agent. */
export class DrainedWaitlist {
  /** No entry in `range` that was written up to `revision` is for a task with `whileDrained`. */
  #searched: { readonly range: KeyRange; readonly revision: Revision } | undefined;

  /** Returns the entries of the first `most` tasks in `range` that are exempt from the drain. */
  async firstWhileDrained(store: Store, range: KeyRange, most: number): Promise<Entry[]> {
    // The range's end varies with whether idle tasks are included; another range is searched anew.
    const searchedUpTo = this.#searched?.range.end === range.end ? this.#searched.revision : 0;
    const found: Entry[] = [];
    let oldest = Number.POSITIVE_INFINITY;
    for await (const { entries, revision } of pagesOf(store, range)) {
      oldest = Math.min(oldest, revision);
      const fresh = entries.filter(({ modRevision }) => modRevision > searchedUpTo);
      const exempt = await mapConcurrent(fresh, async ({ key }) => {
        const call = parseCallKey(key);
        return call !== undefined && runsWhileDrained(store, call.id);
      });
      found.push(...fresh.filter((_, index) => exempt[index]));
      if (found.length >= most) return found.slice(0, most);
    }
    if (found.length === 0) this.#searched = { range, revision: oldest };
    return found;
  }
}
