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

/** Shows each commit to an observer. A commit that rejects has no results to show. */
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
