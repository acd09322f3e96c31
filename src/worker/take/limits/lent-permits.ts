/**
 * Saves writes to the store by reusing the permits of a limit for one task after another.
 *
 * A limit of `running: 100` has 100 numbered *permits* for each key, and a *semaphore* names that
 * set. Normally a permit is written when its task is taken and deleted when the task ends, which
 * doubles what a task costs the store. So if a worker takes several tasks at once under a limit
 * that is mostly free, it stores permits in its own name, and *lends* each to one task at a time.
 *
 * A permit is *spare* when its task has left the worker and the handler has ended. This class keeps
 * the spare permits. It *gives back* (deletes from the store) those that were not needed for a
 * while, and does so almost at once while the limit is *crowded*, that is, nearly full. So no other
 * task waits for an unused permit.
 *
 * While a worker lives, no other process touches its permits, and it can take tasks only while its
 * lease is valid. If it dies, the worker that rescues its tasks frees the permits; the key
 * `hand/{worker}/permits` tells it that there may be some.
 */
import type { CancelTimer, Clock } from "../../../base/time/clock.ts";
import { freePart } from "../../../broker/moves/permits.ts";
import { commitBulk } from "../../../coordination/commit-bulk.ts";
import type { Store } from "../../../store/store.ts";
import type { LentPermit } from "../../../task/attempts/attempt.ts";
import { semaphoreOf } from "../../../task/keys/limit-keys.ts";
import type { LimitRecord } from "../../../task/records/limit-record.ts";

/** The period of the check for unused permits. One is given back after one to two periods. */
const SPARE_MS = 100;
/** The time after which spare permits of a crowded limit are given back. */
const CROWDED_MS = 5;

/** The spare permits of one limit and key. */
interface Spare {
  readonly permits: LentPermit[];
  /** How many of them have been spare ever since the last check. */
  unused: number;
}

/** The permits that one worker lends to its tasks. */
export class LentPermits {
  readonly #store: Store;
  readonly #clock: Clock;
  readonly #isCrowded: (limit: LimitRecord) => boolean;
  readonly #spare = new Map<string, Spare>();
  /** Permits that are being given back, or could not be. */
  readonly #leaving = new Set<LentPermit>();
  #givingBack: Promise<void> | undefined;
  #cancelTimer: CancelTimer | undefined;
  #cancelCrowded: CancelTimer | undefined;
  /** The number of permits that the worker has in the store, lent or spare. */
  #count = 0;
  #everHadPermits = false;
  #isClosed = false;

  /** `isCrowded` says whether a limit is so full that other tasks may wait. */
  constructor(store: Store, clock: Clock, isCrowded: (limit: LimitRecord) => boolean) {
    this.#store = store;
    this.#clock = clock;
    this.#isCrowded = isCrowded;
  }

  /** Whether {@link take} would return a permit. */
  has(semaphore: string, end: number): boolean {
    return (this.#spare.get(semaphore)?.permits.at(-1)?.number ?? end) < end;
  }

  /**
   * Removes and returns a spare permit. Its number must be below `end`, the limit's current count,
   * which may have been lowered.
   */
  take(semaphore: string, end: number): LentPermit | undefined {
    const spare = this.#spare.get(semaphore);
    if (!spare || !this.has(semaphore, end)) return undefined;
    const permit = spare.permits.pop();
    spare.unused = Math.min(spare.unused, spare.permits.length);
    if (spare.permits.length === 0) this.#spare.delete(semaphore);
    return permit;
  }

  /** Notes that the worker has got another permit, for a task that needs it. */
  got(): void {
    this.#count += 1;
    this.#everHadPermits = true;
  }

  /** Takes back permits that their tasks no longer need. */
  back(permits: readonly LentPermit[]): void {
    if (permits.length === 0) return;
    for (const permit of permits) {
      const semaphore = semaphoreOf(permit.limit);
      const spare = this.#spare.get(semaphore) ?? { permits: [], unused: 0 };
      this.#spare.set(semaphore, spare);
      spare.permits.push(permit);
      this.fills(semaphore);
    }
    this.#checkLater();
  }

  /** Called when a semaphore may have become crowded. If so, its spare permits go back soon. */
  fills(semaphore: string): void {
    if (this.#cancelCrowded || this.#isClosed) return;
    const limit = this.#spare.get(semaphore)?.permits[0]?.limit;
    if (!limit || !this.#isCrowded(limit)) return;
    this.#cancelCrowded = this.#clock.after(CROWDED_MS, () => {
      this.#cancelCrowded = undefined;
      this.#giveBackWhere(this.#isCrowded);
    });
  }

  #giveBackWhere(isUnwanted: (limit: LimitRecord) => boolean): void {
    for (const [semaphore, { permits }] of [...this.#spare]) {
      if (!isUnwanted((permits[0] as LentPermit).limit)) continue;
      for (const permit of permits) this.#leaving.add(permit);
      this.#spare.delete(semaphore);
    }
    this.#flush();
  }

  /**
   * Called when the worker stops. Gives back all spare permits, unless the worker has `lost` its
   * lease. Returns true if it has had permits and none is left, so that no other worker has to look
   * for them.
   */
  async close(lost: boolean): Promise<boolean> {
    this.#cancelTimer?.();
    this.#cancelCrowded?.();
    this.#isClosed = true;
    if (lost) return false;
    await this.#givingBack;
    this.#giveBackWhere(() => true);
    await this.#givingBack;
    return this.#everHadPermits && this.#count === 0;
  }

  #checkLater(): void {
    if (this.#isClosed) return;
    this.#cancelTimer ??= this.#clock.after(SPARE_MS, () => {
      this.#cancelTimer = undefined;
      for (const [semaphore, spare] of [...this.#spare]) {
        for (const permit of spare.permits.splice(0, spare.unused)) this.#leaving.add(permit);
        spare.unused = spare.permits.length;
        if (spare.unused === 0) this.#spare.delete(semaphore);
      }
      this.#flush();
      if (this.#spare.size > 0 || this.#leaving.size > 0) this.#checkLater();
    });
  }

  /** Deletes the leaving permits from the store, unless such a commit is under way. */
  #flush(): void {
    if (this.#leaving.size === 0 || this.#givingBack) return;
    this.#givingBack = this.#commit([...this.#leaving]).finally(() => {
      this.#givingBack = undefined;
    });
  }

  /** Permits that could not be given back are tried again at the next check. */
  async #commit(permits: readonly LentPermit[]): Promise<void> {
    const parts = permits.map(({ key, revision }) => freePart(key, revision));
    const { outcomes } = await commitBulk(this.#store, parts);
    for (const [index, permit] of permits.entries()) {
      // A deletion whose condition failed is "done" too: the permit is gone already, by an earlier
      // commit whose answer was lost.
      if (outcomes[index]?.kind !== "done") continue;
      this.#leaving.delete(permit);
      this.#count -= 1;
    }
  }
}
