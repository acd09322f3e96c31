/**
 * Permits that a worker holds itself and lends to its tasks, one after the other.
 *
 * A permit doubles what a task costs the store: it is written with the take and deleted with the
 * end. So if a worker takes several tasks at once under a limit that is mostly free, it gets
 * permits of its own for them. These name no task, and the tasks name no permits: each permit
 * covers one task of the worker at a time. It is spare when its task has left the worker and the
 * handler has ended. A spare permit is given back if it was not needed for a while, or, while the
 * limit fills up, if it is not needed at once. So no other task waits for an unused permit.
 *
 * While a worker lives, no other process touches its permits, and each of its takes is guarded by
 * its session. The permits of a dead worker are left to the rescuer, and `hand/{worker}/permits`
 * says that there may be some.
 */
import type { CancelTimer, Clock } from "../../../base/time/clock.ts";
import { freePart } from "../../../broker/moves/permits.ts";
import { commitBulk } from "../../../coordination/commit-bulk.ts";
import type { Store } from "../../../store/store.ts";
import type { LentPermit } from "../../../task/attempts/attempt.ts";
import { semaphoreOf } from "../../../task/keys/limit-keys.ts";
import type { LimitRecord } from "../../../task/records/limit-record.ts";

/** Time until an unused permit is given back; it may take twice as long. */
const SPARE_MS = 100;
/** The same time while other tasks may wait for the permit. */
const CROWDED_MS = 5;

/** The spare permits of one limit and key. */
interface Spare {
  readonly permits: LentPermit[];
  /** How many were not needed since the last check. */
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
  #giving: Promise<void> | undefined;
  #cancelTimer: CancelTimer | undefined;
  #cancelCrowded: CancelTimer | undefined;
  /** Number of permits that the worker has. */
  #count = 0;
  #wasLent = false;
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

  /** Removes and returns a spare permit with a number below `end`. */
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
    this.#wasLent = true;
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

  /** Notes that fewer permits of a semaphore are free. */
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
   * Gives back what it can, unless the worker has `lost` its lease. Returns whether there were
   * permits and all are given back, so that no rescuer has to look for them.
   */
  async close(lost: boolean): Promise<boolean> {
    this.#cancelTimer?.();
    this.#cancelCrowded?.();
    this.#isClosed = true;
    if (lost) return false;
    await this.#giving;
    this.#giveBackWhere(() => true);
    await this.#giving;
    return this.#wasLent && this.#count === 0;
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

  #flush(): void {
    if (this.#leaving.size === 0 || this.#giving) return;
    this.#giving = this.#commit([...this.#leaving]).finally(() => {
      this.#giving = undefined;
    });
  }

  /** Permits that could not be given back are tried again at the next check. */
  async #commit(permits: readonly LentPermit[]): Promise<void> {
    const parts = permits.map(({ key, revision }) => freePart(key, revision));
    const { outcomes } = await commitBulk(this.#store, parts);
    for (const [index, permit] of permits.entries()) {
      // A refused part counts as well: the permit is gone, because an earlier answer was lost.
      if (outcomes[index]?.kind !== "done") continue;
      this.#leaving.delete(permit);
      this.#count -= 1;
    }
  }
}
