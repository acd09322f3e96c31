/**
 * Warns when a program waits for a task that no worker will take, as in `await handle.result()`
 * without a running worker. That is the most likely first mistake, and would otherwise just hang.
 *
 * While somebody waits, a check runs every 2 s. It reads the tasks that were already awaited at the
 * previous check, so short waits cost nothing. A task that is ready to run is reported if:
 *
 * - no live worker serves its queue and knows its name, or
 * - only this app's workers could run it, and the same tasks have occupied all their slots since
 *   the previous check. If one of those tasks waits for this one, that is a deadlock.
 *
 * The app's workers also pass in the tasks that they see but do not take (`notice`), because nobody
 * may be waiting for those through a handle, as with a workflow's child task.
 *
 * The warning is the event `etask:task:unattended`. It is published once per queue and task name,
 * until a worker takes such tasks again. Nothing is read while the event has no listener. A failed
 * check is skipped, because whoever waits learns of an outage in other ways.
 */

import type { Runtime } from "../base/async/loop.ts";
import { hasListeners, publish } from "../base/events/events.ts";
import { shellWord } from "../base/text/shell-word.ts";
import type { CancelTimer } from "../base/time/clock.ts";
import type { Store } from "../store/store.ts";
import { redactStoreUrl } from "../store/store-url.ts";
import type { EncodedStore } from "../store/views.ts";
import { type LiveWorker, readWorkers } from "../task/read/live-workers.ts";
import { type MissingWorker, workersFor } from "../task/read/missing-worker.ts";
import { readOutlines } from "../task/read/outline.ts";
import { type TaskView, viewOf } from "../task/read/view.ts";

const EVENT = "etask:task:unattended";
/** The time between two checks. A scheduled task must also be overdue by this much to count. */
const CHECK_INTERVAL_MS = 2_000;
/** A check reads at most this many awaited tasks, and as many that workers have passed in. */
const TASKS_MAX = 16;

/** A worker that runs in this app. */
export interface LocalWorker {
  readonly id: string | undefined;
  /** The ids of its running tasks if they occupy all of its slots, else empty. */
  readonly occupants: readonly string[];
}

/** Checks the awaited tasks from time to time. */
export class NoWorkerWarning {
  readonly #store: EncodedStore;
  readonly #runtime: Runtime;
  readonly #awaited: () => Iterable<string>;
  readonly #workers: () => Iterable<LocalWorker>;
  /** The tasks that were awaited at the last check. */
  #awaitedBefore: ReadonlySet<string> = new Set();
  /** By worker id: the tasks that occupied all its slots at the last check, as one string. */
  #occupants: ReadonlyMap<string, string> = new Map();
  /** The `queue/name` pairs that had a problem at the last check, and are not reported again. */
  #reported: ReadonlySet<string> = new Set();
  /** Tasks that a worker has seen but does not take. */
  readonly #noticed = new Set<string>();
  #cancelCheck: CancelTimer | undefined;

  /** `awaited` returns the ids of the tasks that somebody waits for now, longest wait first. */
  constructor(
    store: EncodedStore,
    runtime: Runtime,
    awaited: () => Iterable<string>,
    workers: () => Iterable<LocalWorker>,
  ) {
    this.#store = store;
    this.#runtime = runtime;
    this.#awaited = awaited;
    this.#workers = workers;
  }

  /** Adds a task to the checks because a worker has seen it but does not take it. */
  notice(id: string): void {
    if (this.#noticed.size >= TASKS_MAX || !hasListeners(EVENT)) return;
    this.#noticed.add(id);
    this.begin();
  }

  /** Called when somebody starts to wait. Schedules a check, unless one is scheduled already. */
  begin(): void {
    if (this.#cancelCheck || !hasListeners(EVENT)) return;
    this.#cancelCheck = this.#runtime.clock.after(CHECK_INTERVAL_MS, async () => {
      const longestAwaited = Iterator.from(this.#awaited()).take(TASKS_MAX);
      const awaited = new Set([...longestAwaited, ...this.#noticed]);
      const stillAwaited = [...awaited].filter((id) => this.#awaitedBefore.has(id));
      for (const id of stillAwaited) this.#noticed.delete(id);
      this.#awaitedBefore = awaited;
      const occupants = new Map<string, string>();
      for (const { id, occupants: ids } of this.#workers()) {
        if (id !== undefined && ids.length > 0) occupants.set(id, ids.join(", "));
      }
      const stuck = new Map([...occupants].filter(([id, by]) => this.#occupants.get(id) === by));
      this.#occupants = occupants;
      await this.#check(stillAwaited, stuck).catch(() => {});
      this.#cancelCheck = undefined;
      if (awaited.size > 0) this.begin();
    });
  }

  close(): void {
    this.#cancelCheck?.();
  }

  /**
   * Publishes the warnings for the tasks `ids`. `stuck` has the workers whose slots are all held by
   * the same tasks as at the last check, with the ids of those tasks.
   */
  async #check(ids: readonly string[], stuck: ReadonlyMap<string, string>): Promise<void> {
    const now = this.#runtime.clock.now();
    const tasks = await readOutlines(this.#store, ids);
    const waiting = tasks.flatMap((task) => (task && isReady(viewOf(task), now) ? [task] : []));
    const workers = waiting.length === 0 ? [] : await readWorkers(this.#store);
    const reported = new Set<string>();
    for (const task of waiting) {
      const { id, name, queue } = viewOf(task);
      const { able, missing } = workersFor(workers, task);
      const why = missing ? missingText(missing, this.#store) : whatBlocks(able, stuck);
      const subject = `${queue}/${name}`;
      if (why === undefined || reported.has(subject)) continue;
      reported.add(subject);
      if (!this.#reported.has(subject)) publish(EVENT, { id, name, queue, why });
    }
    this.#reported = reported;
  }
}

/** Whether the task could run now. It may be due although no Beat has noticed yet. */
function isReady({ state, dueAt }: TaskView, now: number): boolean {
  if (state === "scheduled")
    return dueAt !== undefined && dueAt.getTime() + CHECK_INTERVAL_MS <= now;
  return state === "pending";
}

/** The warning's text if all workers that are `able` to run the task are stuck. */
function whatBlocks(
  able: readonly LiveWorker[],
  stuck: ReadonlyMap<string, string>,
): string | undefined {
  const occupants = able.map(({ id }) => stuck.get(id));
  if (occupants.includes(undefined)) return undefined;
  return (
    `all slots of the workers that could run it are held by ${occupants.join(", ")}. If one of ` +
    "those tasks waits for this one, they deadlock: raise concurrency, or start another " +
    "worker for this task type"
  );
}

/**
 * The warning's text if no worker can run the task. The suggested command names the store, because
 * a worker on another store is a common mistake.
 */
function missingText(missing: MissingWorker, { url, config }: Store): string {
  const { text, remedy, needsOwnWorker } = missing;
  if (needsOwnWorker) return text;
  // --store would replace the configuration in the app module by a URL without credentials.
  const store = url === undefined || config ? "" : ` --store ${shellWord(redactStoreUrl(url))}`;
  return `${text}. Start a worker: npx ${remedy}${store}`;
}
