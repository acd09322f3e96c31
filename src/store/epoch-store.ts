/**
 * A worker or Beat writes through this view, so that it writes nothing more once the store has lost
 * writes in a restore or failover, which ends an *epoch* (`epochs.ts`). New commits are refused
 * here. Those that are already queued or being repeated are refused by `resolving-store.ts`.
 */
import { isEtaskError } from "../base/errors.ts";
import type { Epoch } from "./epochs.ts";
import type { Part } from "./part.ts";
import { PassingStore } from "./passing-store.ts";
import type { PartResult, Store } from "./store.ts";

/** Handles a commit that the end of its epoch has refused. */
export type AfterEpoch = (parts: readonly Part[], error: unknown) => Promise<PartResult[]>;

/** A store whose commits belong to the epoch in which it was created. */
export class EpochStore extends PassingStore {
  /** Aborts with the epoch; never, if the store cannot go back in time. */
  readonly ended: AbortSignal;
  /** Gets the commits that the end of the epoch has refused. By default, they reject. */
  afterEpoch: AfterEpoch = (_parts, error) => Promise.reject(error);
  readonly #epoch: Epoch | undefined;

  constructor(below: Store) {
    super(below);
    this.#epoch = below.epochs?.current;
    this.ended = this.#epoch?.ended ?? new AbortController().signal;
  }

  /** Whether an error only says that the epoch has ended. */
  isEnd(error: unknown): boolean {
    return this.ended.aborted && isEtaskError(error) && error.code === "HISTORY_LOST";
  }

  /** @throws HistoryLostError (`HISTORY_LOST`), besides the errors of the store. */
  override commit(parts: readonly Part[]): Promise<PartResult[]> {
    const underWay = this.#epoch?.underWay;
    if (!underWay) return this.below.commit(parts);
    if (this.ended.aborted) return this.afterEpoch(parts, this.ended.reason);
    // A copy, because a caller may send the same array twice at once.
    const call = [...parts];
    underWay.add(call);
    return this.below.commit(parts).then(
      (results) => {
        underWay.delete(call);
        return results;
      },
      (error: unknown) => {
        underWay.delete(call);
        if (!this.isEnd(error)) throw error;
        return this.afterEpoch(parts, error);
      },
    );
  }
}
