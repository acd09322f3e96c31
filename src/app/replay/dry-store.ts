/**
 * The store that handlers see during `app.tasks.replay`, which runs the handlers of unfinished
 * workflows to check new code against their histories. That check must change nothing, so this
 * wrapper passes reads on to the real store (`below`), and discards all writes.
 */

import { type Clock, nextTurn } from "../../base/time/clock.ts";
import type { StoreInbox } from "../../store/inbox.ts";
import { isOpenStore, openStoreToRead } from "../../store/open-store.ts";
import { guardHolds, type Part } from "../../store/part.ts";
import { PassingStore } from "../../store/passing-store.ts";
import type { Lease, PartResult, Store } from "../../store/store.ts";
import { InvalidCommitError, StoreClosedError } from "../../store/store-errors.ts";
import { currentRevision } from "../../task/read/current-revision.ts";
import type { AppPlan } from "../app-options.ts";

/** Opens the store of an app for a replay, without writing to it. */
export async function openDryStore({ given, clock, random }: AppPlan): Promise<Store> {
  if (isOpenStore(given)) return new DryStore(given, clock);
  const store = await openStoreToRead(given, { clock, random });
  return new DryStore(store, clock, () => store.close());
}

/**
 * Reads a store, and discards all writes. A commit still gets the answer that the real store would
 * give, so a handler that enqueues outside of a step takes the same path as in a worker.
 */
export class DryStore extends PassingStore {
  readonly #clock: Clock;
  readonly #release: (() => Promise<void>) | undefined;
  #isClosed = false;

  constructor(below: Store, clock: Clock, release?: () => Promise<void>) {
    super(below);
    this.#clock = clock;
    this.#release = release;
  }

  /** Hidden, like `config`, because code that opened the store itself could write to it. */
  override get url(): undefined {
    return undefined;
  }

  override get config(): undefined {
    return undefined;
  }

  /** Hidden, because the store's maintenance functions can write. */
  override get upkeep(): undefined {
    return undefined;
  }

  /** Takes the writes in a user's own PostgreSQL transaction. Here `put` discards them. */
  override get inbox(): StoreInbox | undefined {
    const { inbox } = this.below;
    if (!inbox) return undefined;
    return {
      read: (tx, keys) => inbox.read(tx, keys),
      put: () => currentRevision(this.below),
      pending: () => undefined,
    };
  }

  /**
   * Applies no writes. A part counts as applied if its guards hold. If not, its `otherwise` keys
   * are read for the caller.
   */
  override async commit(parts: readonly Part[]): Promise<PartResult[]> {
    // Yield to the event loop. Code that loops until it sees its own write would otherwise keep the
    // replay's timeout from firing.
    await nextTurn(this.#clock);
    if (this.#isClosed) throw new StoreClosedError("The replay that ran this code has ended.");
    const revision = await currentRevision(this.below);
    const read = (keys: readonly string[]) => Promise.all(keys.map((key) => this.get(key)));
    const judge = async ({ guards, otherwise = [] }: Part) => {
      const entries = await read(guards.map(({ key }) => key));
      const applied = guards.every((guard, index) => guardHolds(guard, entries[index]));
      return { applied, revision, reads: applied ? [] : await read(otherwise) };
    };
    return Promise.all(parts.map(judge));
  }

  /** Refuses leases. Taking a task needs one, so replayed code cannot take any. */
  override async grant(): Promise<Lease> {
    throw new InvalidCommitError("A replay cannot hold a lease. Move this call into ctx.step.");
  }

  override async keepAlive(): Promise<void> {}

  override async revoke(): Promise<void> {}

  override async close(): Promise<void> {
    this.#isClosed = true;
    await this.#release?.();
  }
}
