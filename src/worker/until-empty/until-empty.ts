/**
 * Decides when a worker that runs until its queues are empty may stop.
 *
 * While the worker has a task, this only waits. Once it has none, this reads what is outstanding
 * (`outstanding.ts`), and waits for that. Each such wait ends after a time without progress, so a
 * full limit or a missing Beat cannot keep the process alive.
 */

import { pause, type Runtime } from "../../base/async/loop.ts";
import { within } from "../../base/async/within.ts";
import { withCounts } from "../../broker/queues/queue-counts.ts";
import { listQueues, type QueueView } from "../../broker/queues/queue-view.ts";
import type { Store } from "../../store/store.ts";
import { StoreError, StoreUnavailableError } from "../../store/store-errors.ts";
import { takesFrom } from "../../task/keys/names.ts";
import { currentRevision } from "../../task/read/current-revision.ts";
import type { TakingParts } from "./abilities.ts";
import { findOutstanding, type Outstanding } from "./outstanding.ts";
import type { WorkerReport } from "./report.ts";

/** The worker stays for tasks that are due within this time, and as long for blocked ones. */
const SOON_MS = 5_000;
/** How long the Beat or the store may make no progress. It allows for a takeover by a new Beat. */
const NO_PROGRESS_MS = 20_000;
const POLL_MS = 100;

/** The current life of the worker, as `life.ts` describes it. */
export interface WatchedLife {
  /** `undefined` without a lease, and until the settings of its queues are known. */
  readonly takingParts: TakingParts | undefined;
  /** Aborts when its lease is lost, which also happens if the store stops answering. */
  readonly lost: AbortSignal;
  /** The number of its tasks whose outcomes are not stored yet. */
  readonly running: number;
  /** The number of tasks that it has taken so far. */
  readonly takenCount: number;
  /** Whether workflows have gone to sleep in it, and so may still do I/O outside of a step. */
  readonly hasSleepers: boolean;
  endAsEmpty(): void;
}

/** The worker that runs until its queues are empty. */
export interface UntilEmptyDeps {
  readonly store: Store;
  readonly runtime: Runtime;
  /** Aborts when the worker is told to stop. */
  readonly stop: AbortSignal;
  life(): WatchedLife;
  /** Whether any handler is working, rather than waiting for steps or for the store. */
  hasActiveHandler(): boolean;
}

/**
 * Resolves when the worker has stopped taking tasks, with the reason.
 *
 * @throws StoreError when no handler is working and the store has been unusable for 20 s.
 */
export async function untilEmpty(deps: UntilEmptyDeps): Promise<WorkerReport["reason"]> {
  const { runtime, stop } = deps;
  const { clock } = runtime;
  const check = new EmptinessCheck(deps);
  for (let usableAt = clock.monotonic(); !stop.aborted; ) {
    try {
      const reason = await check.once();
      if (reason) return reason;
      usableAt = clock.monotonic();
    } catch (error) {
      if (stop.aborted) break;
      const isBrief = clock.monotonic() < usableAt + NO_PROGRESS_MS;
      if (!(error instanceof StoreError && isBrief)) throw error;
    }
    await pause(runtime, POLL_MS, stop);
  }
  return "stopped";
}

/** The worker's queues that still have tasks. */
export async function readLeft(
  store: Store,
  queues: readonly string[],
  now: number,
): Promise<QueueView[]> {
  const own = (await listQueues(store, now)).filter(({ queue }) => takesFrom(queues, queue));
  const views = await withCounts(store, now, own);
  return views.filter((view) => view.waiting + view.scheduled + view.running + view.failed > 0);
}

/** Checks repeatedly whether the worker may stop. Times are monotonic, except for `#startedAt`. */
class EmptinessCheck {
  readonly #deps: UntilEmptyDeps;
  readonly #startedAt: number;
  /** The life and its count of tasks at the last check. A change of either means that it worked. */
  #last: { readonly life: WatchedLife; readonly takenCount: number } | undefined;
  #workedAt = 0;
  /** When each piece of outstanding work was first seen or, if that is later, when it is due. */
  #expectedAt = new Map<string, number>();
  /** Reading the store again is pointless before this time, unless the worker works meanwhile. */
  #nextSearchAt = 0;

  constructor(deps: UntilEmptyDeps) {
    this.#deps = deps;
    this.#startedAt = deps.runtime.clock.now();
  }

  /** If nothing is outstanding, makes the worker stop taking tasks, and returns the reason. */
  async once(): Promise<WorkerReport["reason"] | undefined> {
    const { store, runtime, stop, hasActiveHandler } = this.#deps;
    const hasWorked = this.#noteWork();
    if (hasActiveHandler()) return undefined;
    const life = this.#deps.life();
    const worker = life.takingParts;
    if (!worker) {
      throw new StoreUnavailableError("The worker has lost its connection to the store.", "no");
    }
    const bounds = { signals: [stop, life.lost] };
    if (hasWorked) {
      // An outcome may be waiting for a store that is gone, which only a read reveals.
      if (life.running > 0) await within(currentRevision(store), bounds);
      return undefined;
    }
    if (runtime.clock.monotonic() < this.#nextSearchAt) return undefined;

    const searchedAt = runtime.clock.monotonic();
    const times = { startedAt: this.#startedAt, horizon: runtime.clock.now() + SOON_MS };
    const found = await within(findOutstanding({ store, worker, ...times }), bounds);
    // No `await` may follow: a task that is taken after this check would be cut off by the stop.
    if (!found || this.#noteWork()) return undefined;
    const hasReady = found.some(({ kind }) => kind === "ready");
    if (worker.taker.isTaking && !hasReady) found.push({ kind: "ready", id: "take" });
    if (life.hasSleepers) found.push({ kind: "blocked", id: "sleepers" });
    if (this.#mustWaitFor(found, searchedAt)) return undefined;
    life.endAsEmpty();
    if (found.some(({ kind }) => kind === "ready")) return "stalled";
    return found.some(({ kind }) => kind === "due") ? "no-beat" : "empty";
  }

  /** Returns whether the worker has had a task since the last call. */
  #noteWork(): boolean {
    const life = this.#deps.life();
    const { takenCount, running } = life;
    const isUnchanged = this.#last?.life === life && this.#last.takenCount === takenCount;
    if (isUnchanged && running === 0) return false;
    this.#last = { life, takenCount };
    this.#workedAt = this.#deps.runtime.clock.monotonic();
    this.#nextSearchAt = 0;
    return true;
  }

  /** Whether any of the work still had time to make progress when its search began. */
  #mustWaitFor(found: readonly Outstanding[], searchedAt: number): boolean {
    const { clock } = this.#deps.runtime;
    const [now, wall] = [clock.monotonic(), clock.now()];
    const expected = found.filter(({ kind }) => kind !== "blocked");
    const firstSeen = (dueAt = wall) => now + Math.max(0, dueAt - wall);
    this.#expectedAt = new Map(
      expected.map(({ id, dueAt }) => [id, this.#expectedAt.get(id) ?? firstSeen(dueAt)]),
    );
    if (expected.length > 0) {
      const lastAt = [...this.#expectedAt.values()].reduce((a, b) => Math.max(a, b));
      // A long search is repeated less often, so that it leaves the store time for the work.
      this.#nextSearchAt = Math.max(lastAt, now + (now - searchedAt));
      if (searchedAt < Math.max(lastAt, this.#workedAt) + NO_PROGRESS_MS) return true;
    }

    const blockedUntil = this.#workedAt + SOON_MS;
    const hasBlocked = found.length > expected.length;
    if (!hasBlocked || searchedAt >= blockedUntil) return false;
    this.#nextSearchAt = blockedUntil;
    return true;
  }
}
