import type { Part } from "./part.ts";
import { PassingStore } from "./passing-store.ts";
import type { PartResult, Store } from "./store.ts";

/**
 * Called before a commit is sent. If it returns a function, that gets the results before the
 * caller of the commit does.
 */
export type CommitObserver = (
  parts: readonly Part[],
) => ((results: readonly PartResult[]) => void) | undefined;

/**
 * A wrapper around a store that shows each commit to an observer: its parts (the conditional
 * transactions in it) before it is sent, and their results afterwards. The observer is not told
 * about a commit that rejects. All other calls pass through unchanged.
 */
export class ObservedStore extends PassingStore {
  readonly #observe: CommitObserver;

  constructor(below: Store, observe: CommitObserver) {
    super(below);
    this.#observe = observe;
  }

  override commit(parts: readonly Part[]): Promise<PartResult[]> {
    const onResults = this.#observe(parts);
    const committed = this.below.commit(parts);
    if (!onResults) return committed;
    return committed.then((results) => {
      onResults(results);
      return results;
    });
  }
}
