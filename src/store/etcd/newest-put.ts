import { isDeepStrictEqual } from "node:util";
import type { Entry, RangePage, Revision, WatchEvent } from "../store.ts";
import { StoreUnavailableError } from "../store-errors.ts";
import { kindBehind } from "./status.ts";

/** A linearizable read of one key as of `revision`; 0 means now. */
export type ReadKey = (key: string, revision: Revision) => Promise<RangePage>;

/**
 * The newest put that any watch of a store has seen, which tells a restore from a restart.
 *
 * A restored etcd may have the same cluster id, and writers may have raised its revision above the
 * old one by the time a watch reconnects. But history never changes: if the key, read as of the
 * put's revision, is not what the watch saw, then that revision was used twice.
 *
 * A snapshot that contains the put is not recognized. The Beat's heartbeats limit that case to
 * snapshots from the last 10 s before the connection was lost.
 */
export class NewestPut {
  readonly #read: ReadKey;
  #entry: Entry | undefined;

  constructor(read: ReadKey) {
    this.#read = read;
  }

  /** Whether there is a put to compare. */
  get known(): boolean {
    return this.#entry !== undefined;
  }

  /** Notes the events of a watch, which are in order. */
  note(events: readonly WatchEvent[]): void {
    const put = events.findLast((event) => event.type === "put");
    if (put && put.modRevision > (this.#entry?.modRevision ?? 0)) this.#entry = put.entry;
  }

  /** Starts afresh with the next put. */
  forget(): void {
    this.#entry = undefined;
  }

  /**
   * Whether the store's history is proven to lack the put.
   *
   * @throws StoreUnavailableError (`STORE_UNAVAILABLE`) when the cluster does not answer.
   */
  async isLost(): Promise<boolean> {
    const seen = this.#entry;
    if (seen === undefined) return false;
    try {
      // A read of a future revision would be repeated until its time is up.
      const { revision } = await this.#read(seen.key, 0);
      if (revision < seen.modRevision) return true;
      const { entries } = await this.#read(seen.key, seen.modRevision);
      return !isDeepStrictEqual(entries[0], seen);
    } catch (error) {
      const away = error instanceof StoreUnavailableError;
      if (away && kindBehind(error) !== "answer-too-large") throw error;
      // The put is compacted or cannot be read, which proves nothing.
      return false;
    }
  }
}
