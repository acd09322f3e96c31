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
import type { CancelTimer } from "../base/clock.ts";
import { isHeard, publish } from "../base/events.ts";
import type { LoopWorld } from "../base/loop.ts";
import { shellWord } from "../base/shell-word.ts";
import type { Store } from "../store/store.ts";
import { redactStoreUrl } from "../store/store-url.ts";
import { canRun, kindOf } from "../task/keys/canvas-names.ts";
import { DEFAULT_QUEUE, takesFrom } from "../task/keys/names.ts";
import { type LiveWorker, readWorkers } from "../task/read/live-workers.ts";
import { readTask } from "../task/read/task-reader.ts";
import { type TaskView, viewOf } from "../task/read/view.ts";

const EVENT = "etask:task:unattended";
const MOMENT_MS = 2_000;
const TASKS_MAX = 16;

/** A worker of the app whose callers are waiting. */
export interface OwnWorker {
  readonly id: string | undefined;
  /** The ids of its running tasks if they occupy all of its places, else empty. */
  readonly occupants: readonly string[];
}

/** Checks the awaited tasks from time to time. */
export class Attendance {
  readonly #store: Store;
  readonly #world: LoopWorld;
  readonly #awaited: () => Iterable<string>;
  readonly #workers: () => Iterable<OwnWorker>;
  /** The tasks that were awaited at the last check. */
  #before: ReadonlySet<string> = new Set();
  /** The tasks that occupied all slots of a worker at the last check, by the worker's id. */
  #occupants: ReadonlyMap<string, string> = new Map();
  #said: ReadonlySet<string> = new Set();
  /** Tasks that a worker has seen but does not take. */
  readonly #noticed = new Set<string>();
  #cancelCheck: CancelTimer | undefined;

  /** `awaited`: the tasks that somebody waits for now, longest wait first. */
  constructor(
    store: Store,
    world: LoopWorld,
    awaited: () => Iterable<string>,
    workers: () => Iterable<OwnWorker>,
  ) {
    this.#store = store;
    this.#world = world;
    this.#awaited = awaited;
    this.#workers = workers;
  }

  /** A worker has seen this task but does not take it. */
  notice(id: string): void {
    if (this.#noticed.size >= TASKS_MAX || !isHeard(EVENT)) return;
    this.#noticed.add(id);
    this.begin();
  }

  /** Somebody has started to wait. */
  begin(): void {
    if (this.#cancelCheck || !isHeard(EVENT)) return;
    this.#cancelCheck = this.#world.clock.after(MOMENT_MS, async () => {
      const awaited = new Set([...first(TASKS_MAX, this.#awaited()), ...this.#noticed]);
      const still = [...awaited].filter((id) => this.#before.has(id));
      for (const id of still) this.#noticed.delete(id);
      this.#before = awaited;
      const occupants = occupantsOf(this.#workers());
      const stuck = new Map([...occupants].filter(([id, by]) => this.#occupants.get(id) === by));
      this.#occupants = occupants;
      await this.#check(still, stuck).catch(() => {});
      this.#cancelCheck = undefined;
      if (awaited.size > 0) this.begin();
    });
  }

  /** Stops all checks. */
  close(): void {
    this.#cancelCheck?.();
  }

  async #check(ids: readonly string[], stuck: ReadonlyMap<string, string>): Promise<void> {
    const waiting: TaskView[] = [];
    for (const id of ids) {
      const task = await readTask(this.#store, id);
      const view = task && viewOf(task);
      if (view && isReady(view, this.#world.clock.now())) waiting.push(view);
    }
    const workers = waiting.length === 0 ? [] : await readWorkers(this.#store);
    const said = new Set<string>();
    for (const { id, name, queue } of waiting) {
      const able = workers.filter((each) => takes(each, name, queue));
      const why =
        able.length > 0
          ? whatBlocks(able, stuck)
          : whatIsMissing(name, queue, workers, this.#store.url);
      const subject = `${queue}/${name}`;
      if (why === undefined || said.has(subject)) continue;
      said.add(subject);
      if (!this.#said.has(subject)) publish(EVENT, { id, name, queue, why });
    }
    this.#said = said;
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

function takes({ queues, kinds }: LiveWorker, name: string, queue: string): boolean {
  return takesFrom(queues, queue) && canRun(kinds, name);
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

function whatIsMissing(
  name: string,
  queue: string,
  workers: readonly LiveWorker[],
  url: string | undefined,
): string {
  const of = queue === DEFAULT_QUEUE ? "" : ` --queue ${queue}`;
  const store = url && redactStoreUrl(url);
  const on = store === undefined ? "" : ` --store ${shellWord(store)}`;
  const start = `npx etask worker --app FILE${of}${on}`;
  if (workers.length === 0)
    return `no worker is running on ${store ?? "this store"}. Start one: ${start}`;
  const taking = workers.filter(({ queues }) => takesFrom(queues, queue));
  if (taking.length === 0) {
    return `no live worker serves queue "${queue}". Start one: ${start}`;
  }
  return (
    `no live worker on queue "${queue}" knows the task "${kindOf(name)}". List it in ` +
    "createApp({ tasks }), or export it from the worker's --app module"
  );
}
