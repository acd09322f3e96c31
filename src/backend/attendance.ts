/**
 * Reports when somebody waits for a task that no worker will take: the most likely first mistake,
 * and otherwise a silent one. Workers of the app also report tasks that they see but do not take;
 * these are checked likewise, because nobody may be waiting for them, as for a step.
 *
 * While somebody waits, the tasks that were already awaited at the last check are examined from
 * time to time: their states, and whether a living worker takes from their queues and knows their
 * names. A worker of this app has no free slot as long as the same tasks occupy all of them. If no
 * other worker takes the task, and one of the occupants waits for it, there is a deadlock.
 *
 * The problem is published as `etask:task:unattended`, once per queue and name until a worker takes
 * such tasks again. Nothing is read for short waits, or while nobody listens. Failed checks are
 * skipped: whoever waits learns of an outage in other ways.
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
const MOMENT_MS = 2_000;
const TASKS_MAX = 16;

/** A worker that runs in this app. */
export interface OwnWorker {
  readonly id: string | undefined;
  /** The ids of its running tasks if they occupy all of its slots, else empty. */
  readonly occupants: readonly string[];
}

/** Checks the awaited tasks from time to time. */
export class Attendance {
  readonly #store: EncodedStore;
  readonly #runtime: Runtime;
  readonly #awaited: () => Iterable<string>;
  readonly #workers: () => Iterable<OwnWorker>;
  /** The tasks that were awaited at the last check. */
  #awaitedBefore: ReadonlySet<string> = new Set();
  /** The tasks that occupied all slots of a worker at the last check, by the worker's id. */
  #occupants: ReadonlyMap<string, string> = new Map();
  #reported: ReadonlySet<string> = new Set();
  /** Tasks that a worker has seen but does not take. */
  readonly #noticed = new Set<string>();
  #cancelCheck: CancelTimer | undefined;

  /** `awaited`: the tasks that somebody waits for now, longest wait first. */
  constructor(
    store: EncodedStore,
    runtime: Runtime,
    awaited: () => Iterable<string>,
    workers: () => Iterable<OwnWorker>,
  ) {
    this.#store = store;
    this.#runtime = runtime;
    this.#awaited = awaited;
    this.#workers = workers;
  }

  /** A worker has seen this task but does not take it. */
  notice(id: string): void {
    if (this.#noticed.size >= TASKS_MAX || !hasListeners(EVENT)) return;
    this.#noticed.add(id);
    this.begin();
  }

  /** Somebody has started to wait. */
  begin(): void {
    if (this.#cancelCheck || !hasListeners(EVENT)) return;
    this.#cancelCheck = this.#runtime.clock.after(MOMENT_MS, async () => {
      const awaited = new Set([...first(TASKS_MAX, this.#awaited()), ...this.#noticed]);
      const stillAwaited = [...awaited].filter((id) => this.#awaitedBefore.has(id));
      for (const id of stillAwaited) this.#noticed.delete(id);
      this.#awaitedBefore = awaited;
      const occupants = occupantsOf(this.#workers());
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

function occupantsOf(workers: Iterable<OwnWorker>): Map<string, string> {
  const all = new Map<string, string>();
  for (const { id, occupants } of workers) {
    if (id !== undefined && occupants.length > 0) all.set(id, occupants.join(", "));
  }
  return all;
}

/** Replaces `Iterator.prototype.take`, which Node has from 22 on. */
function* first<T>(count: number, all: Iterable<T>): Generator<T, void> {
  let left = count;
  for (const each of all) {
    yield each;
    left -= 1;
    if (left === 0) return;
  }
}

/** Whether the task could run now. It may be due although no Beat has noticed yet. */
function isReady({ state, dueAt }: TaskView, now: number): boolean {
  if (state === "scheduled") return dueAt !== undefined && dueAt.getTime() + MOMENT_MS <= now;
  return state === "pending";
}

function whatBlocks(
  able: readonly LiveWorker[],
  stuck: ReadonlyMap<string, string>,
): string | undefined {
  const by = able.map(({ id }) => stuck.get(id));
  if (by.includes(undefined)) return undefined;
  return (
    `all slots of the workers that could run it are held by ${by.join(", ")}. If one of ` +
    "those tasks waits for this one, they deadlock: raise concurrency, or start another " +
    "worker for this task type"
  );
}

/** The advice names the store, because a worker on another store is a common mistake. */
function missingText({ text, remedy }: MissingWorker, { url, config }: Store): string {
  // --store would replace the configuration in the app module by a URL without credentials.
  const store = url === undefined || config ? "" : ` --store ${shellWord(redactStoreUrl(url))}`;
  return `${text}. Start a worker: npx ${remedy}${store}`;
}
