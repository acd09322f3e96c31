import type { Part, Write } from "../store/part.ts";
import { PassingStore } from "../store/passing-store.ts";
import type { PartResult, Revision, Store } from "../store/store.ts";
import { PREFIX } from "../task/keys/families.ts";
import { isLineKey } from "../task/keys/limit-keys.ts";

/**
 * Remembers when a commit through it last put a task into a queue. A worker of the same app learns
 * of that task from its watch a moment later, and must not let another one go first meanwhile.
 */
export class ReadyWrites extends PassingStore {
  /** The revision of that commit; 0 if there was none. */
  last: Revision = 0;
  readonly #hasWorker: () => boolean;

  constructor(below: Store, hasWorker: () => boolean) {
    super(below);
    this.#hasWorker = hasWorker;
  }

  override commit(parts: readonly Part[]): Promise<PartResult[]> {
    return this.#hasWorker() ? this.#noted(parts) : this.below.commit(parts);
  }

  async #noted(parts: readonly Part[]): Promise<PartResult[]> {
    const results = await this.below.commit(parts);
    const last = results.findLast(({ applied }, at) => applied && parts[at]?.writes.some(isReady));
    if (last) this.last = Math.max(this.last, last.revision);
    return results;
  }
}

function isReady({ op, key }: Write): boolean {
  return op === "put" && (key.startsWith(PREFIX.ready) || isLineKey(key));
}
