import { InvalidOptionsError } from "../base/errors.ts";
import type { LoopWorld } from "../base/loop.ts";
import { requireBoolean, requireInteger, requireKnownKeys, shown } from "../base/options.ts";
import { awaited } from "../base/wait-limit.ts";
import { AGAIN, untilHeld } from "../coordination/until-held.ts";
import { keyUnchanged } from "../store/part.ts";
import type { Revision, Store } from "../store/store.ts";
import type { Attempt } from "../task/attempt.ts";
import { removeTask } from "../task/change.ts";
import type { TaskControl } from "../task/define/control.ts";
import { AttemptStaleError, TaskNotFoundError, TaskRunningError } from "../task/failure.ts";
import type { IfRevision } from "../task/if-revision.ts";
import { taskKey } from "../task/keys/keyspace.ts";
import { requireId } from "../task/keys/names.ts";
import { type LogLine, type LogOptions, type LogPage, readLog } from "../task/log.ts";
import { clampPercent, detailOf, progressPart, requirePercent } from "../task/progress.ts";
import { FILTERS, type ListOptions, prefixOf, selectionOf } from "../task/query/filter.ts";
import { pagingOf, queryTasks } from "../task/query/query.ts";
import { type AtOption, storeAsOf } from "../task/read/as-of.ts";
import { readTask } from "../task/read/task-reader.ts";
import { type ProgressView, type TaskView, viewOf } from "../task/read/view.ts";
import type { ProgressRecord } from "../task/records/records.ts";
import { Attendance, type OwnWorker } from "./attendance.ts";
import { BackendHandle, type HandleFacts, type HandleParts } from "./backend-handle.ts";
import { followLog } from "./follow-log.ts";
import { readTree, type WholeTree } from "./task-tree.ts";
import { Waiters } from "./waiters.ts";
import { type TaskChange, watchStart, watchTasks } from "./watch-tasks.ts";

/** One page of tasks. */
export interface TaskPage {
  readonly tasks: readonly TaskView[];
  /**
   * Pass it to get the next page; absent on the last one. Earlier pages may be short or even empty.
   */
  readonly cursor: string | undefined;
  /** The revision at which the listing began. */
  readonly revision: Revision;
  /**
   * Only on the last page with `latest`: older tasks may be missing, because too many ids do not
   * contain a time.
   */
  readonly partial?: true;
}

/** Which changes to follow. */
export interface BackendWatchOptions {
  /** Only tasks whose id starts with this. */
  readonly prefix?: string;
  /**
   * Changes after this revision. Default: from the moment when the first change is requested, which
   * is after the call of `watch`. To miss nothing, pass a revision, such as that of a handle or a
   * page.
   */
  readonly after?: Revision;
  readonly signal?: AbortSignal;
}

/** Which lines of a log to follow. */
export interface FollowLogOptions extends LogOptions {
  readonly signal?: AbortSignal;
}

/** A progress report of a running attempt. */
export interface ProgressUpdate {
  /** Sets the percentage. */
  readonly percent?: number;
  /** Adds to the percentage. */
  readonly advance?: number;
  readonly detail?: unknown;
}

/**
 * The read side: what became of tasks, now and as it changes.
 *
 * @deprecated Programs use `app.tasks`, which calls this.
 */
export class Backend {
  /** @internal */ readonly parts: HandleParts;
  readonly #store: Store;
  readonly #world: LoopWorld;
  readonly #waiters: Waiters;
  readonly #attendance: Attendance;
  readonly #watched: string[] = [];

  /**
   * `control` performs the actions of its handles; a `Broker` does. `workers` are those of the same
   * app.
   * @internal
   */
  constructor(
    store: Store,
    world: LoopWorld,
    control: TaskControl,
    workers: () => Iterable<OwnWorker> = () => [],
  ) {
    this.#store = store;
    this.#world = world;
    this.#waiters = new Waiters(store, world);
    this.#attendance = new Attendance(store, world, () => this.#awaited(), workers);
    const waits = { waiters: this.#waiters, attendance: this.#attendance, watched: this.#watched };
    this.parts = { store, clock: world.clock, control, ...waits };
  }

  /** Reports what is missing if no living worker takes a task, as if somebody waited for it. */
  attend(id: string): void {
    this.#attendance.notice(id);
  }

  /** The task, or `undefined` if there is none with this id. */
  async get(id: string, options: AtOption = {}): Promise<TaskView | undefined> {
    requireKnownKeys("get", options, ["at"]);
    const store = storeAsOf(this.#store, this.#world.clock, options.at);
    const task = await readTask(store, requireId(id));
    return task && viewOf(task);
  }

  /** See `app.tasks.list`. */
  list(options: ListOptions = {}): Promise<TaskPage> {
    const { clock } = this.#world;
    requireKnownKeys("list", options, [...FILTERS, "latest", "limit", "cursor", "at"]);
    const order = requireBoolean("latest", options.latest ?? false) ? "latest" : "id";
    const store = storeAsOf(this.#store, clock, options.at);
    const selection = selectionOf(options, clock.now());
    const found = queryTasks({ store, clock, order, ...selection, ...pagingOf(options) });
    return found.then(({ items, ...page }) => ({ tasks: items, ...page }));
  }

  /** See `app.tasks.watch`. */
  async *watch(options: BackendWatchOptions = {}): AsyncGenerator<TaskChange, void> {
    requireKnownKeys("watch", options, ["prefix", "after", "signal"]);
    const prefix = prefixOf(options.prefix);
    const after = await watchStart(this.#store, options.after);
    yield* awaited(watchTasks(this.#store, prefix, after, options.signal), options.signal);
  }

  /** Progress of a task as in {@link TaskView}; `undefined` if it is not known. */
  async progress(id: string): Promise<ProgressView | undefined> {
    return (await this.get(id))?.progress;
  }

  /** The stored lines of a task's log; empty for an unknown task. */
  log(id: string, options?: LogOptions): Promise<LogPage> {
    return readLog(this.#store, requireId(id), options);
  }

  /**
   * The lines of a task's log and then new ones, until the task has ended or `signal` aborts.
   *
   * @throws InvalidOptionsError (`INVALID_OPTIONS`) naming the option that is not allowed.
   */
  async *followLog(id: string, options: FollowLogOptions = {}): AsyncGenerator<LogLine, void> {
    requireKnownKeys("followLog", options, ["after", "signal"]);
    const after = requireInteger("after", options.after ?? -1, -1, Number.MAX_SAFE_INTEGER);
    const { signal } = options;
    const lines = followLog(this.#store, this.#waiters, requireId(id), { after, signal });
    yield* awaited(lines, signal);
  }

  /**
   * Records progress of an attempt that runs outside of a `Worker`. `percent` sets the percentage,
   * `advance` adds to what this attempt has reported before; the result is clamped to 0 to 100 and
   * rounded to 4 decimals. Writes only if something changes. Concurrent calls add up.
   *
   * @throws TaskNotFoundError (`TASK_NOT_FOUND`) for an unknown id.
   * @throws AttemptStaleError (`ATTEMPT_STALE`) when `attempt.fence` no longer holds the task.
   * @throws TaskRunningError (`TASK_RUNNING`) when others reported faster for each of 200 tries.
   */
  async update(attempt: Pick<Attempt, "id" | "fence">, given: ProgressUpdate): Promise<void> {
    requireKnownKeys("update", given, ["percent", "advance", "detail"]);
    const { percent, advance } = given;
    if (percent !== undefined) clampPercent(percent);
    if (advance !== undefined) requirePercent(advance);
    const update = { ...given, detail: detailOf(given.detail) };
    const id = requireId(attempt?.id);
    const report = async () => {
      const task = await readTask(this.#store, id);
      if (!task) throw new TaskNotFoundError(id);
      const { state, stateRevision, progressRevision } = task;
      if (stateRevision !== attempt.fence || state?.state !== "running") throw stale(id);
      // Progress reported before this attempt was taken belongs to an earlier attempt.
      const own = progressRevision > attempt.fence ? task.progress : undefined;
      const next = progressAfter(own, update, state.attempt);
      if (!next) return undefined;
      const part = progressPart(attempt, { ...next, at: this.#world.clock.now() });
      const unchanged = keyUnchanged(taskKey(id, "progress"), progressRevision);
      const guarded = { ...part, guards: [...part.guards, unchanged] };
      const [result] = await this.#store.commit([guarded]);
      return result?.applied ? undefined : AGAIN;
    };
    const busy = `The progress of task ${id} kept changing. Try again later.`;
    await untilHeld(report, () => new TaskRunningError(busy));
  }

  /** A task with its steps and their steps; `undefined` if it does not exist. */
  async tree(id: string, options: AtOption = {}): Promise<WholeTree | undefined> {
    requireKnownKeys("tree", options, ["at"]);
    return readTree(storeAsOf(this.#store, this.#world.clock, options.at), requireId(id));
  }

  /** Removes a task that is waiting or has ended. */
  remove(id: string, options?: IfRevision): Promise<boolean> {
    return removeTask(this.#store, requireId(id), options);
  }

  /** The tasks whose end or changes this app waits for now. */
  get awaited(): readonly string[] {
    return [...new Set(this.#awaited())];
  }

  *#awaited(): Generator<string, void> {
    yield* this.#watched;
    yield* this.#waiters.ids;
  }

  /** @internal A handle for a task. Each of its calls uses the backend whose `parts` it gets. */
  handle(receipt: HandleFacts, parts = (): HandleParts => this.parts): BackendHandle {
    if (typeof receipt?.id !== "string") {
      throw new InvalidOptionsError(
        "backend.handle expects the receipt that broker.enqueue returned; got " +
          `${shown(receipt)}. To get a handle by id, call app.tasks.handle(id).`,
      );
    }
    return new BackendHandle(parts, receipt);
  }

  /** Fails all waits with `STORE_CLOSED`. */
  close(): Promise<void> {
    this.#attendance.close();
    return this.#waiters.close();
  }
}

/** The new progress of an attempt; `undefined` if nothing changes. */
function progressAfter(
  own: ProgressRecord | undefined,
  { percent, advance, detail }: ProgressUpdate,
  attempt: number,
): Omit<ProgressRecord, "at"> | undefined {
  const base = percent ?? own?.percent ?? 0;
  const next = clampPercent(base + (advance ?? 0));
  const asked = percent !== undefined || advance !== undefined;
  const same = own ? next === own.percent : !asked;
  if (detail === undefined && same) return undefined;
  const shownDetail = detail ?? own?.detail;
  return { percent: next, ...(shownDetail === undefined ? {} : { detail: shownDetail }), attempt };
}

function stale(id: string): AttemptStaleError {
  return new AttemptStaleError(`The attempt no longer holds task ${id}; nothing was written.`);
}
