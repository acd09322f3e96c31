/**
 * Asks idle tasks to give back permits that other tasks need.
 *
 * The permits that a task waits for may be held by idle tasks, here or on other workers. A worker
 * with a slot for the task writes down which permits it wants, under `permit//…` on the lease of
 * its session. All workers that take tasks with limits read these requests together with the
 * permits. The worker of the idle task tells it to stop (`run/preempt.ts`). While a permit of a
 * limit and key is wanted, no worker starts an idle task that needs one: otherwise it would be back
 * before the other task has started.
 *
 * A worker requests only as many permits as it has slots for, and only for tasks that could then
 * start under all their limits. Otherwise idle tasks would be stopped for nothing, again and again.
 * The need is computed afresh after every change. A request that is no longer needed is withdrawn
 * after a moment, because the take that needs it may be under way.
 *
 * Correctness does not depend on requests: a permit moves from one task to the next in the commits
 * that end the one and take the other, as always. If two workers want the same permit, the guards
 * decide. Requests of a dead worker go with its lease.
 */
import type { CancelTimer, Clock } from "../../../base/time/clock.ts";
import type { GivenBack, Supply } from "../../../broker/limits/permit-book.ts";
import type { Session } from "../../../coordination/session.ts";
import { del, keyAbsent, keyUnchanged, put } from "../../../store/part.ts";
import type { PartResult, Store } from "../../../store/store.ts";
import { poolOf, wantKey } from "../../../task/keys/limit-keys.ts";
import type { LimitRecord } from "../../../task/records/limit-record.ts";
import { encodeRecord } from "../../../task/records/records.ts";
import type { PermitView } from "./permit-view.ts";

/** Time until a request that is no longer needed is withdrawn. */
const LEAVE_MS = 100;
/** Time after a request until the need is checked again. */
const AGAIN_MS = 100;
/** Most waiting tasks checked per pool. */
const SCANNED_MAX = 64;

/** Context of {@link PermitAsks}. */
interface PermitAsksDeps {
  readonly store: Store;
  readonly clock: Clock;
  readonly worker: string;
  readonly session: Session;
  readonly permits: PermitView;
  /** Called when {@link PermitAsks.update} is due. */
  wake(): void;
}

/** The limits of tasks that wait for a pool, are not idle and could run here, in order. */
export type NeededOf = (pool: string) => Iterable<readonly LimitRecord[]>;

/** The requests of one worker. */
export class PermitAsks {
  readonly #deps: PermitAsksDeps;
  #needed: ReadonlyMap<string, GivenBack> = new Map();
  /** Permits requested a moment ago, whose request may not be in the view yet. */
  readonly #asking = new Set<string>();
  /** Permits for which this worker may have a request in the store. */
  readonly #own = new Set<string>();
  #cancelTimer: CancelTimer | undefined;

  constructor(deps: PermitAsksDeps) {
    this.#deps = deps;
    // Every request that names this worker is its own, also one that was written late.
    deps.permits.listen(() => {
      if (!deps.permits.wants.any()) return;
      for (const permit of deps.permits.wants.of(deps.worker)) this.#own.add(permit);
      this.#leaveLater();
    });
  }

  /** Requests the permits that `places` more tasks need, and no others. */
  update(places: number, neededOf: NeededOf): void {
    const { preemptible, wants } = this.#deps.permits;
    if (this.#own.size === 0 && (preemptible.size === 0 || places === 0)) return;
    this.#needed = this.#reckon(places, neededOf);
    for (const [permit, given] of this.#needed) {
      if (!wants.has(permit) && !this.#asking.has(permit)) this.#ask(given);
    }
    this.#leaveLater();
  }

  /** Withdraws all requests. */
  end(): void {
    this.#needed = new Map();
    this.#leave();
  }

  #reckon(places: number, neededOf: NeededOf): ReadonlyMap<string, GivenBack> {
    const { permits } = this.#deps;
    const supplies = new Map<string, Supply & { tasks: number }>();
    const supplyOf = (limit: LimitRecord) => {
      const pool = poolOf(limit);
      const supply = supplies.get(pool) ?? { ...permits.supply(limit), tasks: 0 };
      supplies.set(pool, supply);
      return supply;
    };
    let left = places;
    for (const pool of permits.preemptible) {
      let looked = 0;
      for (const limits of neededOf(pool)) {
        if (left === 0 || looked === SCANNED_MAX) break;
        looked += 1;
        const its = limits.map(supplyOf);
        if (its.some(({ free, givenBack, tasks }) => tasks >= free + givenBack.length)) continue;
        for (const supply of its) supply.tasks += 1;
        left -= 1;
      }
    }
    const needed = [...supplies.values()].flatMap(({ free, givenBack, tasks }) => {
      if (tasks === 0 || tasks <= free) return [];
      const isWanted = ({ key }: GivenBack) => permits.wants.has(key);
      const rest = givenBack.filter((given) => !isWanted(given));
      // Requested permits come first: other workers may want them for the same tasks.
      return [...givenBack.filter(isWanted), ...rest].slice(0, tasks - free);
    });
    return new Map(needed.map((given) => [given.key, given]));
  }

  #ask({ key, revision }: GivenBack): void {
    const { store, clock, worker, session, wake } = this.#deps;
    const want = wantKey(key);
    const guards = [session.alive(), keyUnchanged(key, revision), keyAbsent(want)];
    const writes = [put(want, encodeRecord({ worker }), session.lease.id)];
    this.#asking.add(key);
    this.#own.add(key);
    const answered = ([result]: readonly PartResult[]) => {
      if (!result?.applied) this.#own.delete(key);
    };
    // Without an answer, the request may have been written.
    const asked = store.commit([{ guards, writes, witness: want }]).then(answered, () => {});
    asked.then(() => {
      clock.after(AGAIN_MS, () => {
        this.#asking.delete(key);
        wake();
      });
    });
  }

  #leaveLater(): void {
    if (this.#left().length === 0) return;
    this.#cancelTimer ??= this.#deps.clock.after(LEAVE_MS, () => this.#leave());
  }

  #left(): string[] {
    return [...this.#own].filter((permit) => !this.#needed.has(permit));
  }

  #leave(): void {
    this.#cancelTimer?.();
    this.#cancelTimer = undefined;
    for (const permit of this.#left()) {
      // Removed before the answer, because the permit may be requested again meanwhile.
      this.#own.delete(permit);
      const part = { guards: [], writes: [del(wantKey(permit))] };
      this.#deps.store.commit([part]).catch(() => {
        this.#own.add(permit);
        this.#leaveLater();
      });
    }
  }
}
