/**
 * Asks idle tasks (`when: "idle"`) to stop when ordinary tasks wait for their permits. A *permit*
 * is one unit of a limit, which a task holds while it runs, and a *semaphore* names the permits of
 * one limit and key. Tasks wait in *windows*, the worker's in-memory copies of its queues.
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
 * The need is computed afresh after every change. A request stays until the tasks that wait for its
 * semaphore are taken, or can no longer start here. So the permit remains free while a task waits
 * for other idle tasks, for this worker to become eligible, or for a slow store. The request is
 * withdrawn a moment later, because another worker's take may be under way.
 *
 * Correctness does not depend on requests: a permit moves from one task to the next in the commits
 * that end the one and take the other, as always. If two workers want the same permit, the guards
 * decide. Requests of a dead worker go with its lease.
 */
import type { CancelTimer, Clock } from "../../../base/time/clock.ts";
import type { GivenBack, Supply } from "../../../broker/limits/permit-cache.ts";
import type { ReadyEntry } from "../../../broker/moves/take.ts";
import type { Session } from "../../../coordination/session.ts";
import { del, keyAbsent, keyUnchanged, put } from "../../../store/part.ts";
import type { PartResult, Store } from "../../../store/store.ts";
import { semaphoreOf, wantKey } from "../../../task/keys/limit-keys.ts";
import type { LimitRecord } from "../../../task/records/limit-record.ts";
import { encodeRecord } from "../../../task/records/records.ts";
import type { TakingWindow } from "../taking-source.ts";
import type { PermitView } from "./permit-view.ts";
import { semaphoreIn } from "./permit-wants.ts";

/** Time until a request that is no longer needed is withdrawn. */
const WITHDRAW_MS = 100;
/** Time after a request until the need is checked again. */
const AGAIN_MS = 100;
/** Most waiting tasks checked per semaphore. */
const SCANNED_MAX = 64;

interface PermitAsksDeps {
  readonly store: Store;
  readonly clock: Clock;
  readonly worker: string;
  readonly session: Session;
  readonly permits: PermitView;
  /** The tasks whose takes are under way. */
  taking(): readonly ReadyEntry[];
  /** Called when {@link PermitAsks.update} is due. */
  wake(): void;
}

/**
 * The supply of a semaphore: how many permits are `free`, and which ones idle tasks would give back
 * (`givenBack`). `tasks` is the number of waiting tasks that would get one.
 */
interface Demand extends Supply {
  tasks: number;
}

/** The requests of one worker. */
export class PermitAsks {
  readonly #deps: PermitAsksDeps;
  /** The semaphores for which the last {@link update} has found a need, so their requests stay. */
  readonly #needed = new Set<string>();
  /** Permits requested a moment ago, whose request the watch may not have reported yet. */
  readonly #justRequested = new Set<string>();
  /** Permits for which this worker may have a request in the store. */
  readonly #ownRequests = new Set<string>();
  #cancelTimer: CancelTimer | undefined;

  constructor(deps: PermitAsksDeps) {
    this.#deps = deps;
    // Adopt every stored request that names this worker. One may have been written late, after the
    // worker had given up on it, and must be withdrawn too.
    deps.permits.listen(() => {
      if (!deps.permits.wants.any()) return;
      for (const permit of deps.permits.wants.of(deps.worker)) this.#ownRequests.add(permit);
      this.#withdrawLater();
    });
  }

  /**
   * Requests the permits that `slots` more tasks need, and withdraws other requests soon.
   * `openWindows` returns the windows of the queues from which the worker could take a task.
   */
  update(slots: number, openWindows: () => readonly TakingWindow[]): void {
    const { preemptible, wants } = this.#deps.permits;
    if (this.#needed.size > 0) this.#needed.clear();
    if (this.#ownRequests.size === 0 && (preemptible.size === 0 || slots === 0)) return;
    const windows = slots === 0 ? [] : openWindows();
    for (const [semaphore, demand] of this.#demands(slots, windows)) {
      if (demand.tasks === 0) continue;
      this.#needed.add(semaphore);
      for (const given of this.#permitsToRequest(demand)) {
        if (!wants.has(given.key) && !this.#justRequested.has(given.key)) this.#ask(given);
      }
    }
    if (this.#ownRequests.size > 0)
      for (const semaphore of this.#stillNeeded(windows)) this.#needed.add(semaphore);
    this.#withdrawLater();
  }

  /** Withdraws all requests. */
  end(): void {
    this.#needed.clear();
    this.#withdraw();
  }

  /**
   * Counts, by semaphore, the waiting tasks that could start once idle tasks have given their
   * permits back. It counts at most `slots` tasks, and only those for which all limits have a
   * supply.
   */
  #demands(slots: number, windows: readonly TakingWindow[]): ReadonlyMap<string, Demand> {
    const { permits } = this.#deps;
    const supplies = new Map<string, Demand>();
    const supplyOf = (limit: LimitRecord) => {
      const semaphore = semaphoreOf(limit);
      const supply = supplies.get(semaphore) ?? { ...permits.supply(limit), tasks: 0 };
      supplies.set(semaphore, supply);
      return supply;
    };
    let slotsLeft = slots;
    for (const semaphore of permits.preemptible) {
      let looked = 0;
      for (const limits of waitingFor(semaphore, windows)) {
        if (slotsLeft === 0 || looked === SCANNED_MAX) break;
        looked += 1;
        const needed = limits.map(supplyOf);
        if (needed.some(({ free, givenBack, tasks }) => tasks >= free + givenBack.length)) continue;
        for (const supply of needed) supply.tasks += 1;
        slotsLeft -= 1;
      }
    }
    return supplies;
  }

  /**
   * The semaphores whose requests must stay although no further idle task has to stop: a task still
   * waits for the requested permit, is being left to another worker, or is being taken.
   */
  *#stillNeeded(windows: readonly TakingWindow[]): Iterable<string> {
    for (const semaphore of [...this.#ownRequests].map(semaphoreIn)) {
      const [first] = waitingFor(semaphore, windows);
      if (first) yield semaphore;
    }
    for (const window of windows) {
      for (const limits of window.leftToOthers?.() ?? []) yield* limits.map(semaphoreOf);
    }
    for (const { permits } of this.#deps.taking()) {
      for (const { semaphore } of permits?.wanted ?? []) yield semaphore;
    }
  }

  /** The permits that idle tasks must give back to meet a demand. */
  #permitsToRequest({ free, givenBack, tasks }: Demand): readonly GivenBack[] {
    if (tasks <= free) return [];
    const isWanted = ({ key }: GivenBack) => this.#deps.permits.wants.has(key);
    const rest = givenBack.filter((given) => !isWanted(given));
    // Permits that are requested already come first, so that no further idle task is stopped: other
    // workers may have requested them for the same tasks.
    return [...givenBack.filter(isWanted), ...rest].slice(0, tasks - free);
  }

  /** Stores a request, provided that the same idle task still holds the permit. */
  #ask({ key, revision }: GivenBack): void {
    const { store, clock, worker, session, wake } = this.#deps;
    const want = wantKey(key);
    const guards = [session.alive(), keyUnchanged(key, revision), keyAbsent(want)];
    const writes = [put(want, encodeRecord({ worker }), session.lease.id)];
    this.#justRequested.add(key);
    this.#ownRequests.add(key);
    const answered = ([result]: readonly PartResult[]) => {
      if (!result?.applied) this.#ownRequests.delete(key);
    };
    // After an error the request may have been written, so it stays in `#ownRequests`.
    const asked = store.commit([{ guards, writes, witness: want }]).then(answered, () => {});
    asked.then(() => {
      clock.after(AGAIN_MS, () => {
        this.#justRequested.delete(key);
        wake();
      });
    });
  }

  #withdrawLater(): void {
    if (this.#unneeded().length === 0) return;
    this.#cancelTimer ??= this.#deps.clock.after(WITHDRAW_MS, () => this.#withdraw());
  }

  #unneeded(): string[] {
    return [...this.#ownRequests].filter((permit) => !this.#needed.has(semaphoreIn(permit)));
  }

  #withdraw(): void {
    this.#cancelTimer?.();
    this.#cancelTimer = undefined;
    for (const permit of this.#unneeded()) {
      // Removed before the answer, because the permit may be requested again meanwhile.
      this.#ownRequests.delete(permit);
      const part = { guards: [], writes: [del(wantKey(permit))] };
      this.#deps.store.commit([part]).catch(() => {
        this.#ownRequests.add(permit);
        this.#withdrawLater();
      });
    }
  }
}

/** The limits of each ordinary task in these windows that waits for the semaphore. */
function* waitingFor(
  semaphore: string,
  windows: readonly TakingWindow[],
): Iterable<readonly LimitRecord[]> {
  for (const window of windows) yield* window.neededOf?.(semaphore) ?? [];
}
