/** Finds the tasks with `whileDrained` in the waitlist of a drained agent, behind any others. */
import { mapConcurrent } from "../base/async/map-concurrent.ts";
import { type KeyRange, pagesOf } from "../store/range.ts";
import type { Entry, Revision, Store } from "../store/store.ts";
import { parseCallKey } from "../task/keys/call-keys.ts";
import { runsWhileDrained } from "../task/nodes/nodes.ts";

/** The waitlist of one drained agent. */
export class DrainedWaitlist {
  /** No entry in `range` that was written up to `revision` is for a task with `whileDrained`. */
  #searched: { readonly range: KeyRange; readonly revision: Revision } | undefined;

  /** The entries of the first `most` tasks with `whileDrained`. */
  async firstExempt(store: Store, range: KeyRange, most: number): Promise<Entry[]> {
    const searched = this.#searched?.range.end === range.end ? this.#searched.revision : 0;
    const found: Entry[] = [];
    let oldest = Number.POSITIVE_INFINITY;
    for await (const { entries, revision } of pagesOf(store, range)) {
      oldest = Math.min(oldest, revision);
      const fresh = entries.filter(({ modRevision }) => modRevision > searched);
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
