/**
 * Waits for tasks to end, for example when a user awaits a result. A *waiter* is one such wait.
 * Normally it is registered with a watch of the store, the task's state is read once, and the
 * waiter resolves when the read or the watch shows a final state (an *end*) or the task's removal.
 * A task that has not ended is *open*.
 *
 * Each awaited task has a *narrow* watch of its own, unless there are so many that they share one
 * *wide* watch of all tasks. `TopicWatches` switches between the two; its topics are task ids here.
 *
 * A waiter cannot miss the end. It is registered first, and then the task's state is read. The read
 * shows an end up to its own revision, and the watch, which began no later, delivers any later one.
 *
 * The read is skipped if the task is known to have been open at a revision that the watch still
 * covers, as after an enqueue. For that, the watch starts a little in the past and remembers what
 * it has delivered (`recent-states.ts`).
 *
 * A task may be retried manually while the watch lags. So an end that is older than what a waiter
 * knows is ignored. If it is older than the watch, or than the app's own last change of the task,
 * the task is read instead.
 *
 * The watch of one task begins with a read of its state, unless the enqueue has just returned.
 *
 * If history is lost, all awaited tasks are read again, with retries while the store is away. If
 * the store has lost writes, all known revisions are forgotten first. Only the waiters keep the
 * process alive, not the watches.
 */

import { onAbort } from "../base/async/aborted.ts";
import { createDeferred, type Deferred } from "../base/async/deferred.ts";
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
import {
  HistoryLostError,
  StoreClosedError,
  type StoreError,
  StoreRefusedError,
} from "../store/store-errors.ts";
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

/** The result of a wait: the final state, or `undefined` if the task was removed. */
export type LastState = StateRecord | undefined;

interface Waiter extends Deferred<LastState> {
  /** A revision at which the task is known to have been open; 0 if none is known. */
  openAt: Revision;
  /** An end from before this revision may have been undone by a retry, so it must be confirmed. */
  since: Revision;
  /** Whether the wait was given up. */
  left: boolean;
  /** The watch that began with a read of the task's state. Under it the waiter needs no read. */
  readFor?: Watch | undefined;
  /** Aborts the read that serves only this waiter. */
  reading?: AbortController;
}

type Watch = SharedWatch<Waiter>;

/** What is known of the changes that a watch has passed. */
interface WatchHistory {
  /**
   * The store's revision when the watch was opened. An end that the watch replays up to here may
   * have been undone by a retry since, so the task has to be read.
   */
  readonly openedAt: Revision;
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
  /**
   * `openedAt` of the watch of all tasks. The watches of single tasks that replace it inherit it.
   */
  #wideOpenedAt: Revision = 0;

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
      knownAt: ({ openAt }) => openAt,
      failed: (error, watch) => {
        if (error instanceof HistoryLostError) {
          publish("etask:watch:relisted", { range: "task/", reason: error.message });
          // No failure: the position of a quiet watch is old, and is compacted sooner or later.
          if (!this.#watches.isWide(watch)) return;
        }
        // The store stays unusable, so waiters would wait for ever.
        if (error instanceof StoreRefusedError) this.#rejectAll(error);
        // The pause keeps all processes from reading their tasks at the same moment.
        throw error;
      },
    });
  }

  /** The awaited tasks, longest wait first. */
  get ids(): Iterable<string> {
    return Array.from(this.#watches.topics(), ([id]) => id);
  }

  /** Number of current waiters. */
  get size(): number {
    let size = 0;
    for (const [, waiters] of this.#watches.topics()) size += waiters.size;
    return size;
  }

  /**
   * Waits until the task has ended or was removed. `openAt`, if given, is a revision at which it is
   * known to exist and not to have ended. An end from before `seenAt` counts only if it still
   * holds. Rejects with the signal's reason when it aborts.
   */
  async wait(
    id: string,
    openAt: Revision | undefined,
    signal?: AbortSignal,
    seenAt: Revision = 0,
  ): Promise<LastState> {
    signal?.throwIfAborted();
    if (this.#closing.signal.aborted) throw new StoreClosedError();
    const waiter = waiterOf(openAt ?? 0, Math.max(seenAt, this.#ownWrites?.changedAt(id) ?? 0));
    const forget = signal && onAbort(signal, waiter.reject);
    if (this.#holdsProcess(signal)) holdProcess();
    this.#watches.add(id, waiter);
    try {
      this.#ensureDelivery(id, waiter).catch(waiter.reject);
      return await waiter.promise;
    } finally {
      forget?.();
      if (this.#holdsProcess(signal)) releaseProcess();
      waiter.left = true;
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

  /**
   * Called when the store has lost writes, which makes all known revisions meaningless. The watches
   * restart by themselves, and then the awaited tasks are read again.
   */
  #forgetRevisions(): void {
    this.#histories = new WeakMap();
    this.#wideOpenedAt = 0;
    for (const [, waiters] of this.#watches.topics()) {
      for (const waiter of waiters) {
        waiter.openAt = 0;
        waiter.since = 0;
        waiter.readFor = undefined;
      }
    }
  }

  #rejectAll(error: StoreError): void {
    for (const [, waiters] of this.#watches.topics()) {
      for (const waiter of waiters) waiter.reject(error);
    }
  }

  /**
   * Starts the task's watch if necessary, and then reads the task unless the watch is certain to
   * deliver its end.
   */
  async #ensureDelivery(id: string, waiter: Waiter): Promise<void> {
    while (!this.#watches.of(id)?.isRunning) {
      await this.#watches.open(id, (watch) => this.#findStart(watch, id));
      if (waiter.left || this.#closing.signal.aborted) return;
    }
    const watch = this.#watches.of(id);
    if (!watch || watch === waiter.readFor) return;
    if (waiter.openAt > 0 && isCoveredByWatch(this.#historyOf(watch), id, waiter)) return;
    waiter.reading = new AbortController();
    await untilAnswered(() => this.#read(id, [waiter]), this.#runtime, waiter.reading.signal);
  }

  /** Reads the task's state, and resolves the waiters if the task has ended or was removed. */
  async #read(id: string, all: Iterable<Waiter>): Promise<void> {
    // Waiters that arrive during the read may know of a later revision and make their own.
    const waiters = [...all];
    if (!this.#watches.of(id)) return;
    // `openAt` may come from an enqueue in another process, so the read must be at least that new.
    const since = Math.max(0, ...openRevisionsOf(waiters));
    const ended = this.#store.epochs?.current.ended;
    const entry = await getSince(this.#store, taskKey(id, "state"), since);
    // The store lost writes during the read.
    if (ended?.aborted) return this.#read(id, waiters);
    const state = entry && finalStateIn(entry);
    if (entry && state) deliver(waiters, state, entry.modRevision);
    else if (entry) {
      for (const waiter of waiters) waiter.openAt = Math.max(waiter.openAt, entry.modRevision);
    } else if (!(await this.#store.get(taskKey(id, "spec")))) {
      // Without a state the task may not have been taken yet; without a spec it was removed.
      deliver(waiters, undefined);
    }
  }

  /**
   * Reads tasks whose watch may have missed changes, and returns whether all are still open. It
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
    const openedAt = await currentRevision(this.#store);
    const replayed = Math.min(REPLAYED_MAX, REPLAYED_PER_WAITER * this.size);
    const position = earliestOpen(watch, openedAt, replayed);
    this.#resetHistory(watch, openedAt, position);
    return position;
  }

  async #findNarrowStart(watch: Watch, id: string): Promise<Revision> {
    const waiters = [...(watch.topics.get(id) ?? [])];
    const openAt = Math.max(0, ...openRevisionsOf(waiters));
    // The enqueue has only just returned, so the watch can start there without a read.
    if (this.#ownWrites?.isCurrent(openAt)) {
      this.#resetHistory(watch, openAt, openAt);
      return openAt;
    }
    const ended = this.#store.epochs?.current.ended;
    const range = keyRange(taskKey(id, "state"));
    const { entries, revision } = await this.#store.range(range, { limit: 1 });
    if (ended?.aborted) return this.#findNarrowStart(watch, id);
    requireSince(openAt, revision);
    const [entry] = entries;
    const state = entry && finalStateIn(entry);
    if (entry && state) deliver(waiters, state, entry.modRevision, revision);
    else if (entry) for (const waiter of waiters) waiter.readFor = watch;
    // A task without a state may have been removed. A replay shows that without reading its input.
    const position = entry ? revision : earliestOpen(watch, revision, REPLAYED_NARROW);
    this.#resetHistory(watch, revision, position);
    return position;
  }

  #historyOf(watch: Watch): WatchHistory {
    return (
      this.#histories.get(watch) ?? this.#resetHistory(watch, this.#wideOpenedAt, watch.position)
    );
  }

  #resetHistory(watch: Watch, openedAt: Revision, position: Revision): WatchHistory {
    const past = { openedAt, recent: new RecentStates(position) };
    this.#histories.set(watch, past);
    if (this.#watches.isWide(watch)) this.#wideOpenedAt = openedAt;
    return past;
  }

  /** Delivers the ends among the events. Returns the waiters whose tasks must be read instead. */
  #apply(watch: Watch, events: readonly WatchEvent[]): Map<string, ReadonlySet<Waiter>> {
    const { openedAt, recent } = this.#historyOf(watch);
    const needRead = new Map<string, ReadonlySet<Waiter>>();
    for (const event of events) {
      recent.note(event);
      const key = parseTaskKey(event.key);
      const waiters = key && watch.topics.get(key.id);
      if (!key || !waiters) continue;
      const state =
        event.type === "put" && key.part === "state" ? finalStateIn(event.entry) : undefined;
      if (!state && !(event.type === "delete" && key.part === "spec")) continue;
      const at = event.modRevision;
      if (at <= openedAt || !deliver(waiters, state, at, at)) needRead.set(key.id, waiters);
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
 * Whether the waiter needs no read, because the watch has seen every change since the task was
 * known to be open. If the watch has delivered the end already, this resolves the waiter.
 */
function isCoveredByWatch({ recent, openedAt }: WatchHistory, id: string, waiter: Waiter): boolean {
  if (waiter.openAt < recent.since) return false;
  const last = recent.of(id);
  if (!last || last.revision <= waiter.openAt) return true;
  if (last.revision <= openedAt || last.revision < waiter.since) return false;
  const state = last.state && finalStateIn(last.state);
  if (state || !last.state) waiter.resolve(state);
  return true;
}

/**
 * The lowest `openAt` of the watch's waiters that is at most `replayed` revisions before `newest`;
 * otherwise `newest`.
 */
function earliestOpen(watch: Watch, newest: Revision, replayed: number): Revision {
  return Array.from(watch.topics.values(), openRevisionsOf)
    .flat()
    .filter((openAt) => openAt > 0 && openAt >= newest - replayed)
    .reduce((first, openAt) => Math.min(first, openAt), newest);
}

/** Creates a waiter. It avoids a spread, because fields that follow one take more memory. */
function waiterOf(openAt: Revision, since: Revision): Waiter {
  const { promise, resolve, reject } = createDeferred<LastState>();
  return { promise, resolve, reject, openAt, since, left: false };
}

function finalStateIn(entry: Entry): StateRecord | undefined {
  const state = readOr(entry, decodeState);
  return state && isFinal(state.state) ? state : undefined;
}

function openRevisionsOf(waiters: Iterable<Waiter>): Revision[] {
  return Array.from(waiters, ({ openAt }) => openAt);
}

/**
 * Resolves waiters with an end that was written at `revision` and still stood at `heldAt`.
 *
 * A waiter that knows the task to be open at or after `revision` keeps waiting. So does one whose
 * `since` is later than `heldAt`; then the result is false, and the task must be read.
 */
function deliver(
  waiters: Iterable<Waiter>,
  ended: LastState,
  revision: Revision = Number.POSITIVE_INFINITY,
  heldAt: Revision = Number.MAX_SAFE_INTEGER,
): boolean {
  let own = ended;
  let isSure = true;
  for (const waiter of waiters) {
    if (revision <= waiter.openAt) continue;
    isSure &&= heldAt >= waiter.since;
    if (heldAt < waiter.since) continue;
    waiter.resolve(own);
    // Copied, because the caller may change the result.
    own = copyJson(ended);
  }
  return isSure;
}
