/**
 * Waits for tasks to end, for example when a user awaits a result. An *end* is a final state or the
 * task's removal. Each awaited task has a *narrow* watch of its own, unless there are so many that
 * they share one *wide* watch of all tasks. `TopicWatches` switches between the two; its topics are
 * task ids here.
 *
 * A waiter cannot miss the end. It is registered with the watch first, and then the task's state is
 * read. The read shows an end up to its own revision, and the watch, which began no later, delivers
 * any later one.
 *
 * The read is skipped if the task is known to have been unfinished at a revision that the watch
 * still covers, as after an enqueue. For that, the watch starts a little in the past and remembers
 * what it has delivered (`recent-states.ts`).
 *
 * An end from the watch may be outdated. Say a task fails at revision 10 and is retried manually at
 * 20, while the watch lags. A waiter that knows the task to be unfinished at 20 ignores the
 * failure. If a retry is only possible (see `validAtMin` and `replayedUpTo`), the task is read to
 * find out.
 *
 * If history is lost, all awaited tasks are read again, with retries while the store is away. Only
 * the waiters keep the process alive, not the watches.
 */

import { onAbort } from "../base/async/aborted.ts";
import { holdProcess, releaseProcess } from "../base/async/hold-process.ts";
import type { Runtime } from "../base/async/loop.ts";
import { publish } from "../base/events/events.ts";
import { copyJson } from "../base/values/json.ts";
import type { SharedWatch } from "../coordination/shared-watch.ts";
import { TopicWatches } from "../coordination/topic-watches.ts";
import { untilAnswered } from "../coordination/until-answered.ts";
import { keyRange } from "../store/range.ts";
import { getSince, requireSince } from "../store/read-since.ts";
import type { Entry, Revision, Store, WatchEvent } from "../store/store.ts";
import { HistoryLostError, StoreClosedError, StoreRefusedError } from "../store/store-errors.ts";
import { parseTaskKey, specAndStateRange, taskKey, tasksRange } from "../task/keys/keyspace.ts";
import { currentRevision } from "../task/read/current-revision.ts";
import { readOr } from "../task/read/task-reader.ts";
import { decodeState } from "../task/records/decode.ts";
import { isFinal } from "../task/records/state.ts";
import type { StateRecord } from "../task/records/state-record.ts";
import type { OwnWrites } from "./own-writes.ts";
import { RecentStates } from "./recent-states.ts";

const KEEP_IDLE_MS = 10_000;
const READS_AT_ONCE = 16;
/**
 * A new wide watch may start in the past, which saves its waiters their reads. It goes back by at
 * most this many revisions per waiter, and `REPLAYED_MAX` in all.
 */
const REPLAYED_PER_WAITER = 10;
const REPLAYED_MAX = 4_000;
/** How many revisions a narrow watch may go back. It receives no events of other tasks. */
const REPLAYED_NARROW = 100;

/** Stands for the revision of what has just been read: it is newer than all that a waiter knows. */
const NOW = Number.POSITIVE_INFINITY;

/** The result of a wait: the final state, or `undefined` if the task was removed. */
export type LastState = StateRecord | undefined;

interface Waiter extends PromiseWithResolvers<LastState> {
  /** A revision at which the task is known to have been unfinished; 0 if none is known. */
  unfinishedAt: Revision;
  /** An end counts only if it still held at this revision, such as that of the app's own retry. */
  validAtMin: Revision;
  /** Whether the caller has stopped waiting. */
  isOver: boolean;
  /** The watch that began with a read of the task's state. Under it the waiter needs no read. */
  coveredBy?: Watch | undefined;
  /** Aborts the read that serves only this waiter. */
  reading?: AbortController;
}

type Watch = SharedWatch<Waiter>;

interface WatchHistory {
  /**
   * The store's revision when the watch was opened. An end that the watch replays up to here may
   * have been undone by a retry since, so the task has to be read.
   */
  readonly replayedUpTo: Revision;
  readonly recent: RecentStates;
}

/** All waits of a process. */
export class Waiters {
  readonly #store: Store;
  readonly #runtime: Runtime;
  readonly #ownWrites: OwnWrites | undefined;
  readonly #closing = new AbortController();
  readonly #watches: TopicWatches<Waiter>;
  readonly #stopListening: (() => void) | undefined;
  #histories = new WeakMap<Watch, WatchHistory>();
  /** The narrow watches that replace the wide one inherit its `replayedUpTo`. */
  #wideReplayedUpTo: Revision = 0;

  constructor(store: Store, runtime: Runtime, writes?: OwnWrites) {
    this.#ownWrites = writes;
    this.#store = store;
    this.#runtime = runtime;
    this.#stopListening = store.epochs?.onLoss(() => this.#forgetRevisions());
    this.#watches = new TopicWatches(store, runtime, {
      name: "waiters",
      range: tasksRange(""),
      rangeOf: specAndStateRange,
      background: this.#isShared,
      idleMs: KEEP_IDLE_MS,
      currentRevision: () => currentRevision(store),
      apply: (events, watch) => this.#readEach(this.#apply(watch, events)),
      // The watch has jumped to `revision` without delivering the changes in between.
      skipped: (revision, watch) => {
        // From now on new waiters make their own read, unless they know of a later revision.
        this.#resetHistory(watch, revision, revision);
        return this.#readEach(watch.topics);
      },
      catchUp: (revision, { topics }) => this.#catchUp(topics, revision),
      knownAt: ({ unfinishedAt }) => unfinishedAt,
      failed: (error, watch) => {
        if (error instanceof HistoryLostError) {
          publish("etask:watch:relisted", { range: "task/", reason: error.message });
          // This is routine for a narrow watch: its position gets old, and is compacted.
          if (!this.#watches.isWide(watch)) return;
        }
        // The store stays unusable, so waiters would wait for ever.
        if (error instanceof StoreRefusedError) this.#rejectAll(error);
        // Throwing makes the watch pause, so that not all processes read their tasks at once.
        throw error;
      },
    });
  }

  /** The awaited tasks, longest wait first. */
  get ids(): Iterable<string> {
    return Array.from(this.#watches.topics(), ([id]) => id);
  }

  get size(): number {
    let size = 0;
    for (const [, waiters] of this.#watches.topics()) size += waiters.size;
    return size;
  }

  /** Rejects with the signal's reason when it aborts. {@link Waiter} explains the revisions. */
  async wait(
    id: string,
    unfinishedAt: Revision | undefined,
    signal?: AbortSignal,
    validAtMin: Revision = 0,
  ): Promise<LastState> {
    signal?.throwIfAborted();
    if (this.#closing.signal.aborted) throw new StoreClosedError();
    const changedAt = this.#ownWrites?.changedAt(id) ?? 0;
    const waiter = waiterOf(unfinishedAt ?? 0, Math.max(validAtMin, changedAt));
    const removeAbortListener = signal && onAbort(signal, waiter.reject);
    if (this.#holdsProcess(signal)) holdProcess();
    this.#watches.add(id, waiter);
    try {
      this.#ensureDelivery(id, waiter).catch(waiter.reject);
      return await waiter.promise;
    } finally {
      removeAbortListener?.();
      if (this.#holdsProcess(signal)) releaseProcess();
      waiter.isOver = true;
      waiter.reading?.abort();
      this.#watches.delete(id, waiter);
    }
  }

  /** Ends the watch and fails every wait with `STORE_CLOSED`. */
  async close(): Promise<void> {
    this.#closing.abort();
    this.#stopListening?.();
    this.#rejectAll(new StoreClosedError());
    await this.#watches.close();
  }

  /**
   * Whether a wait keeps the process alive: only if a signal or another process can end it. With a
   * store in memory, an idle process can never end the task, so it may exit.
   */
  #holdsProcess(signal: AbortSignal | undefined): boolean {
    return signal !== undefined || this.#isShared;
  }

  /** Whether other processes can end a task. */
  get #isShared(): boolean {
    return this.#store.url !== undefined;
  }

  /** After the store has lost writes, revisions mean nothing. The watches restart by themselves. */
  #forgetRevisions(): void {
    this.#histories = new WeakMap();
    this.#wideReplayedUpTo = 0;
    for (const waiter of this.#allWaiters()) {
      waiter.unfinishedAt = 0;
      waiter.validAtMin = 0;
      waiter.coveredBy = undefined;
    }
  }

  #rejectAll(error: StoreClosedError | StoreRefusedError): void {
    for (const waiter of this.#allWaiters()) waiter.reject(error);
  }

  *#allWaiters(): Generator<Waiter, void> {
    for (const [, waiters] of this.#watches.topics()) yield* waiters;
  }

  /** Starts the task's watch if necessary, and reads the task unless the watch is enough. */
  async #ensureDelivery(id: string, waiter: Waiter): Promise<void> {
    while (!this.#watches.of(id)?.isRunning) {
      await this.#watches.open(id, (watch) => this.#findStart(watch, id));
      if (waiter.isOver || this.#closing.signal.aborted) return;
    }
    const watch = this.#watches.of(id);
    if (!watch || watch === waiter.coveredBy) return;
    if (waiter.unfinishedAt > 0 && serveFromHistory(this.#historyOf(watch), id, waiter)) return;
    waiter.reading = new AbortController();
    await untilAnswered(() => this.#read(id, [waiter]), this.#runtime, waiter.reading.signal);
  }

  /** Reads the task's state, and resolves the waiters if the task has ended or was removed. */
  async #read(id: string, all: Iterable<Waiter>): Promise<void> {
    // Waiters that arrive during the read may know of a later revision and make their own.
    const waiters = [...all];
    if (!this.#watches.of(id)) return;
    // `unfinishedAt` may come from another process, so the read must be at least that new.
    const since = Math.max(0, ...unfinishedRevisionsOf(waiters));
    const epoch = this.#store.epochs?.current;
    const entry = await getSince(this.#store, taskKey(id, "state"), since);
    // The store lost writes during the read.
    if (epoch?.ended.aborted) return this.#read(id, waiters);
    const state = entry && finalStateIn(entry);
    if (entry && state) deliver(waiters, state, entry.modRevision, NOW);
    else if (entry) {
      for (const waiter of waiters)
        waiter.unfinishedAt = Math.max(waiter.unfinishedAt, entry.modRevision);
    } else if (!(await this.#store.get(taskKey(id, "spec")))) {
      // Without a state the task may not have been taken yet; without a spec it was removed.
      deliver(waiters, undefined, NOW, NOW);
    }
  }

  /**
   * Reads tasks whose watch may have missed changes, and returns whether all are unfinished. It
   * delivers an end that it finds. It does not report a removal: only a replay shows whether the
   * task had ended first, as with `retention: 0`.
   */
  async #catchUp(tasks: Watch["topics"], revision: Revision): Promise<boolean> {
    for (const [id, all] of tasks) {
      const waiters = [...all];
      const entry = await this.#store.get(taskKey(id, "state"));
      const state = entry && finalStateIn(entry);
      if (entry && state) {
        deliver(waiters, state, entry.modRevision, Math.max(revision, entry.modRevision));
        return false;
      }
      if (!entry && !(await this.#store.get(taskKey(id, "spec")))) return false;
    }
    return true;
  }

  /** Returns the revision after which a new watch starts. Retries until the store answers. */
  #findStart(watch: Watch, id: string): Promise<Revision> {
    const find = async () => {
      if (this.#watches.isWide(watch)) return this.#findWideStart(watch);
      // If the task has another watch by now, this one is closed and its start does not matter.
      return this.#watches.of(id) === watch ? this.#findNarrowStart(watch, id) : 0;
    };
    return untilAnswered(find, this.#runtime, this.#closing.signal);
  }

  async #findWideStart(watch: Watch): Promise<Revision> {
    const replayedUpTo = await currentRevision(this.#store);
    const replayed = Math.min(REPLAYED_MAX, REPLAYED_PER_WAITER * this.size);
    const position = earliestUsefulStart(watch, replayedUpTo, replayed);
    this.#resetHistory(watch, replayedUpTo, position);
    return position;
  }

  async #findNarrowStart(watch: Watch, id: string): Promise<Revision> {
    const waiters = [...(watch.topics.get(id) ?? [])];
    const unfinishedAt = Math.max(0, ...unfinishedRevisionsOf(waiters));
    // The enqueue has only just returned, so the watch can start there without a read.
    if (this.#ownWrites?.isCurrent(unfinishedAt)) {
      this.#resetHistory(watch, unfinishedAt, unfinishedAt);
      return unfinishedAt;
    }
    const epoch = this.#store.epochs?.current;
    const range = keyRange(taskKey(id, "state"));
    const { entries, revision } = await this.#store.range(range, { limit: 1 });
    if (epoch?.ended.aborted) return this.#findNarrowStart(watch, id);
    requireSince(unfinishedAt, revision);
    const [entry] = entries;
    const state = entry && finalStateIn(entry);
    if (entry && state) deliver(waiters, state, entry.modRevision, revision);
    else if (entry) for (const waiter of waiters) waiter.coveredBy = watch;
    // A task without a state may have been removed. A replay shows that without reading its input.
    const position = entry ? revision : earliestUsefulStart(watch, revision, REPLAYED_NARROW);
    this.#resetHistory(watch, revision, position);
    return position;
  }

  #historyOf(watch: Watch): WatchHistory {
    return (
      this.#histories.get(watch) ??
      this.#resetHistory(watch, this.#wideReplayedUpTo, watch.position)
    );
  }

  #resetHistory(watch: Watch, replayedUpTo: Revision, position: Revision): WatchHistory {
    const past = { replayedUpTo, recent: new RecentStates(position) };
    this.#histories.set(watch, past);
    if (this.#watches.isWide(watch)) this.#wideReplayedUpTo = replayedUpTo;
    return past;
  }

  /** Delivers the ends among the events. Returns the waiters whose tasks must be read instead. */
  #apply(watch: Watch, events: readonly WatchEvent[]): Map<string, ReadonlySet<Waiter>> {
    const { replayedUpTo, recent } = this.#historyOf(watch);
    const needRead = new Map<string, ReadonlySet<Waiter>>();
    for (const event of events) {
      recent.note(event);
      const key = parseTaskKey(event.key);
      const waiters = key && watch.topics.get(key.id);
      if (!key || !waiters) continue;
      const state =
        event.type === "put" && key.part === "state" ? finalStateIn(event.entry) : undefined;
      if (!state && !(event.type === "delete" && key.part === "spec")) continue;
      const endedAt = event.modRevision;
      const isDecided = endedAt > replayedUpTo && deliver(waiters, state, endedAt, endedAt);
      if (!isDecided) needRead.set(key.id, waiters);
    }
    return needRead;
  }

  #readEach(tasks: ReadonlyMap<string, ReadonlySet<Waiter>>): Promise<unknown> | undefined {
    if (tasks.size === 0) return undefined;
    const all = tasks.entries();
    const loop = async () => {
      for (const [id, waiters] of all) await this.#read(id, waiters);
    };
    return Promise.all(Array.from({ length: READS_AT_ONCE }, loop));
  }
}

/**
 * Resolves the waiter if the watch has delivered its task's end already. Returns true if the waiter
 * needs no read, because the watch has seen every change since the task was known to be unfinished.
 */
function serveFromHistory(history: WatchHistory, id: string, waiter: Waiter): boolean {
  const { recent, replayedUpTo } = history;
  if (waiter.unfinishedAt < recent.completeAfter) return false;
  const last = recent.of(id);
  if (!last || last.revision <= waiter.unfinishedAt) return true;
  if (last.revision <= replayedUpTo || last.revision < waiter.validAtMin) return false;
  const state = last.state && finalStateIn(last.state);
  if (state || !last.state) waiter.resolve(state);
  return true;
}

/** The lowest `unfinishedAt` of the waiters, but at most `replayed` revisions before `newest`. */
function earliestUsefulStart(watch: Watch, newest: Revision, replayed: number): Revision {
  return Array.from(watch.topics.values(), unfinishedRevisionsOf)
    .flat()
    .filter((unfinishedAt) => unfinishedAt > 0 && unfinishedAt >= newest - replayed)
    .reduce((first, unfinishedAt) => Math.min(first, unfinishedAt), newest);
}

/** Creates a waiter. It avoids a spread, because fields that follow one take more memory. */
function waiterOf(unfinishedAt: Revision, validAtMin: Revision): Waiter {
  const { promise, resolve, reject } = Promise.withResolvers<LastState>();
  return { promise, resolve, reject, unfinishedAt, validAtMin, isOver: false };
}

function finalStateIn(entry: Entry): StateRecord | undefined {
  const state = readOr(entry, decodeState);
  return state && isFinal(state.state) ? state : undefined;
}

function unfinishedRevisionsOf(waiters: Iterable<Waiter>): Revision[] {
  return Array.from(waiters, ({ unfinishedAt }) => unfinishedAt);
}

/**
 * Resolves waiters with an end that was written at `endedAt` and still held at `validAt`. Returns
 * false if that is too early for one of them, so that the task must be read.
 */
function deliver(
  waiters: Iterable<Waiter>,
  end: LastState,
  endedAt: Revision,
  validAt: Revision,
): boolean {
  let result = end;
  let isDecided = true;
  for (const waiter of waiters) {
    // The task has been retried since this end.
    if (endedAt <= waiter.unfinishedAt) continue;
    if (validAt < waiter.validAtMin) isDecided = false;
    else {
      waiter.resolve(result);
      // The next waiter gets a copy, because a caller may change its result.
      result = copyJson(end);
    }
  }
  return isDecided;
}
