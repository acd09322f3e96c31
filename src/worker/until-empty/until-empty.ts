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
import { redactStoreUrl } from "../../store/store-url.ts";
import { takesFrom } from "../../task/keys/names.ts";
import { currentRevision } from "../../task/read/current-revision.ts";
import { atOneMoment } from "../../task/read/one-moment.ts";
import type { TakingParts } from "./abilities.ts";
import { findOutstanding, type Outstanding, SOON_MS } from "./outstanding.ts";
import type { WorkerReport } from "./report.ts";

/** How long the Beat or the store may make no progress. It allows for a takeover by a new Beat. */
const NO_PROGRESS_MS = 20_000;
const POLL_MS = 100;

/** The current life of the worker, as `life.ts` describes it. */
export interface WatchedLife {
  /** `undefined` without a lease, and until the settings of its queues are known. */
  readonly takingParts: TakingParts | undefined;
  /** Aborts when its lease is lost, which also happens if the store stops answering. */
  readonly leaseLost: AbortSignal;
  /** The number of its tasks whose outcomes are not stored yet. */
  readonly running: number;
  /** The number of tasks that it has taken so far. */
  readonly takenCount: number;
  /** Whether a handler goes on although its attempt has ended. */
  readonly hasZombies: boolean;
  /** The time until it fails the `atMostOnce` tasks of lost workers, if it has spared any. */
  readonly graceLeftMs: number | undefined;
  /** Whether a workflow has just gone to sleep in it, and may still do I/O outside of a step. */
  hasSleptWithin(ms: number): boolean;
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
  for (let usableAt = clock.monotonic(); !stop.aborted;) {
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
  const views = await atOneMoment(store, async (moment) => {
    const own = (await listQueues(moment, now)).filter(({ queue }) => takesFrom(queues, queue));
    return withCounts(moment, now, own);
  });
  return views.filter((view) => view.waiting + view.scheduled + view.running + view.failed > 0);
}

/**
 * Checks repeatedly whether the worker may stop. Its waits count only *idle time*, in which the
 * worker has no task. So a long handler does not use them up, and other tasks do not renew them.
 */
class EmptinessCheck {
  readonly #deps: UntilEmptyDeps;
  readonly #startedAt: number;
  /** What the last check has seen. If the life or its count has changed since, it has worked. */
  #last: { life: WatchedLife; takenCount: number; isRunning: boolean; at: number } | undefined;
  #idleMs = 0;
  /** The waits for outstanding work by its id, each with the idle time at which it ends. */
  #waits = new Map<string, { readonly endMs: number; readonly count: number | undefined }>();
  #hasWorkedSinceSearch = false;
  /** Before this idle time, another search is pointless unless the worker has worked. */
  #nextSearchMs = 0;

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
    if (!worker) throw lostConnection(store);
    const bounds = { signals: [stop, life.leaseLost] };
    const isSearchDue = this.#hasWorkedSinceSearch || this.#idleMs >= this.#nextSearchMs;
    if (hasWorked || life.hasSleptWithin(SOON_MS) || !isSearchDue) {
      // An outcome may be waiting for a store that is gone, which only a read reveals.
      if (life.running > 0) await within(currentRevision(store), bounds);
      return undefined;
    }

    const searchedMs = this.#idleMs;
    const times = { startedAt: this.#startedAt, now: runtime.clock.now() };
    const found = await within(findOutstanding({ store, worker, ...times }), bounds);
    // No `await` may follow: a task that is taken after this check would be cut off by the stop.
    if (!found || this.#noteWork()) return undefined;
    const has = (kind: Outstanding["kind"]) => found.some((each) => each.kind === kind);
    if (worker.taker.isTaking && !has("ready")) found.push({ kind: "ready", id: "take" });
    if (life.hasZombies) found.push({ kind: "blocked", id: "zombies" });
    // Each new worker counts this grace from its own start, so it would never end among short runs.
    const { graceLeftMs } = life;
    if (graceLeftMs !== undefined) {
      found.push({ kind: "blocked", id: "grace", dueAt: runtime.clock.now() + graceLeftMs });
    }
    if (this.#mustWaitFor(found, searchedMs)) return undefined;
    life.endAsEmpty();
    if (has("ready")) return "stalled";
    return has("due") ? "no-beat" : "empty";
  }

  /** Returns whether the worker has had a task since the last call. If not, counts that time. */
  #noteWork(): boolean {
    const life = this.#deps.life();
    const { takenCount, running } = life;
    const at = this.#deps.runtime.clock.monotonic();
    const last = this.#last;
    // A probation holds back the suspects of other workers for longer than those would wait.
    const isRunning = running > 0 || life.takingParts?.taker.waitsForOtherWorker === true;
    this.#last = { life, takenCount, isRunning, at };
    const wasIdle = last?.life === life && last.takenCount === takenCount && !last.isRunning;
    if (wasIdle) this.#idleMs += at - last.at;
    else this.#hasWorkedSinceSearch = true;
    return !wasIdle;
  }

  /** Whether the wait for any of the work had not ended when its search began. */
  #mustWaitFor(found: readonly Outstanding[], searchedMs: number): boolean {
    const now = this.#deps.runtime.clock.now();
    const earlier = this.#waits;
    this.#waits = new Map();
    // A long search is repeated less often, so that it leaves the store time for the work.
    this.#nextSearchMs = this.#idleMs + (this.#idleMs - searchedMs);
    for (const { kind, id, count, dueAt = now } of found) {
      const dueMs = this.#idleMs + Math.max(0, dueAt - now);
      const wait = earlier.get(id);
      // Other processes change a count too, and must not keep this worker alive.
      const isNew = !wait || (wait.count !== count && this.#hasWorkedSinceSearch);
      const endMs = isNew ? dueMs + (kind === "blocked" ? SOON_MS : NO_PROGRESS_MS) : wait.endMs;
      this.#waits.set(id, { endMs, count });
      this.#nextSearchMs = Math.max(this.#nextSearchMs, kind === "blocked" ? endMs : dueMs);
    }
    this.#hasWorkedSinceSearch = false;
    return [...this.#waits.values()].some(({ endMs }) => searchedMs < endMs);
  }
}

function lostConnection({ url }: Store): StoreUnavailableError {
  const store = url ? redactStoreUrl(url) : "its store";
  return new StoreUnavailableError(`The worker has lost its connection to ${store}.`, "no");
}
