/**
 * Waits for tasks to end. Each awaited task has a watch, unless there are so many that they share a
 * watch of all tasks; see `coordination/topic-watches.ts`.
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
/** How many revisions the shared watch may replay for each read that this saves. */
const REPLAYED_PER_WAITER = 10;
const REPLAYED_MAX = 4_000;
/** The same for the watch of one task, which receives nothing of the others. */
const REPLAYED_NARROW = 100;

/** The result of a wait: the final state, or `undefined` if the task was removed. */
export type LastState = StateRecord | undefined;

interface Waiter extends Deferred<LastState> {
  /** A revision at which the task had not ended, as far as is known. */
  openAt: Revision;
  /** An earlier end may have been replaced before the wait began. */
  since: Revision;
  /** Whether the wait was given up. */
  left: boolean;
  /** The watch that was opened by a read of the task's state, which serves this waiter too. */
  readFor?: Watch | undefined;
  /** Aborts the read that serves only this waiter. */
  reading?: AbortController;
}

type Watch = SharedWatch<Waiter>;

/** What is known of the changes that a watch has passed. */
interface Past {
  /** A task that ended up to this revision may have been reopened, so it has to be read. */
  readonly openedAt: Revision;
  readonly recent: RecentStates;
}

/** All waits of a process. */
export class Waiters {
  readonly #store: Store;
  readonly #runtime: Runtime;
  readonly #writes: OwnWrites | undefined;
  readonly #closing = new AbortController();
  readonly #watches: TopicWatches<Waiter>;
  readonly #stopListening: (() => void) | undefined;
  #pasts = new WeakMap<Watch, Past>();
  /**
   * `openedAt` of the watch of all tasks. The watches of single tasks that replace it inherit it.
   */
  #wideOpenedAt: Revision = 0;

  constructor(store: Store, runtime: Runtime, writes?: OwnWrites) {
    this.#writes = writes;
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
      skipped: (revision, watch) => {
        // From now on new waiters make their own read, unless they know of a later revision.
        this.#resetPast(watch, revision, revision);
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
    const waiter = waiterOf(openAt ?? 0, Math.max(seenAt, this.#writes?.changedAt(id) ?? 0));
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

  /** With a store in memory, an idle process can never end the task, so it may exit. */
  #holdsProcess(signal: AbortSignal | undefined): boolean {
    return signal !== undefined || this.#isShared;
  }

  /** Whether other processes can end a task. */
  get #isShared(): boolean {
    return this.#store.url !== undefined;
  }

  /** The watches start anew by themselves, and then have the tasks of their waiters read. */
  #forgetRevisions(): void {
    this.#pasts = new WeakMap();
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

  /** Makes sure that the task's end is delivered, now or later. */
  async #ensureDelivery(id: string, waiter: Waiter): Promise<void> {
    while (!this.#watches.of(id)?.isRunning) {
      await this.#watches.open(id, (watch) => this.#findStart(watch, id));
      if (waiter.left || this.#closing.signal.aborted) return;
    }
    const watch = this.#watches.of(id);
    if (!watch || watch === waiter.readFor) return;
    if (waiter.openAt > 0 && isCoveredByWatch(this.#pastOf(watch), id, waiter)) return;
    waiter.reading = new AbortController();
    await untilAnswered(() => this.#read(id, [waiter]), this.#runtime, waiter.reading.signal);
  }

  async #read(id: string, all: Iterable<Waiter>): Promise<void> {
    // Waiters that arrive during the read may know of a later revision and make their own.
    const waiters = [...all];
    if (!this.#watches.of(id)) return;
    // A receipt may come from another process.
    const since = Math.max(0, ...knownOpen(waiters));
    const ended = this.#store.epochs?.current.ended;
    const entry = await getSince(this.#store, taskKey(id, "state"), since);
    if (ended?.aborted) return this.#read(id, waiters);
    const state = entry && finalIn(entry);
    if (entry && state) deliver(waiters, state, entry.modRevision);
    else if (entry) {
      for (const waiter of waiters) waiter.openAt = Math.max(waiter.openAt, entry.modRevision);
    } else if (!(await this.#store.get(taskKey(id, "spec")))) {
      // Without a state the task may not have been taken yet; without a spec it was removed.
      deliver(waiters, undefined);
    }
  }

  /**
   * Whether the task is still open after the changes that its watch has skipped or lost. If it
   * is gone, only a replay shows whether it had ended first, as with `retention: 0`.
   */
  async #catchUp(tasks: Watch["topics"], revision: Revision): Promise<boolean> {
    for (const [id, all] of tasks) {
      const waiters = [...all];
      const entry = await this.#store.get(taskKey(id, "state"));
      const state = entry && finalIn(entry);
      if (entry && state) {
        deliver(waiters, state, entry.modRevision, Math.max(revision, entry.modRevision));
        return false;
      }
      if (!entry && !(await this.#store.get(taskKey(id, "spec")))) return false;
    }
    return true;
  }

  /** Where a watch starts. Tries until the store answers or the watch is no longer needed. */
  #findStart(watch: Watch, id: string): Promise<Revision> {
    const find = async () => {
      if (this.#watches.isWide(watch)) return this.#findWideStart(watch);
      // Otherwise the watch is closed, and does not start.
      return this.#watches.of(id) === watch ? this.#findNarrowStart(watch, id) : 0;
    };
    return untilAnswered(find, this.#runtime, this.#closing.signal);
  }

  async #findWideStart(watch: Watch): Promise<Revision> {
    const openedAt = await currentRevision(this.#store);
    const replayed = Math.min(REPLAYED_MAX, REPLAYED_PER_WAITER * this.size);
    const position = earliestOpen(watch, openedAt, replayed);
    this.#resetPast(watch, openedAt, position);
    return position;
  }

  async #findNarrowStart(watch: Watch, id: string): Promise<Revision> {
    const waiters = [...(watch.topics.get(id) ?? [])];
    const openAt = Math.max(0, ...knownOpen(waiters));
    if (this.#writes?.isCurrent(openAt)) {
      this.#resetPast(watch, openAt, openAt);
      return openAt;
    }
    const ended = this.#store.epochs?.current.ended;
    const range = keyRange(taskKey(id, "state"));
    const { entries, revision } = await this.#store.range(range, { limit: 1 });
    if (ended?.aborted) return this.#findNarrowStart(watch, id);
    requireSince(openAt, revision);
    const [entry] = entries;
    const state = entry && finalIn(entry);
    if (entry && state) deliver(waiters, state, entry.modRevision, revision);
    else if (entry) for (const waiter of waiters) waiter.readFor = watch;
    // A task without a state may have been removed. A replay shows that without reading its input.
    const position = entry ? revision : earliestOpen(watch, revision, REPLAYED_NARROW);
    this.#resetPast(watch, revision, position);
    return position;
  }

  #pastOf(watch: Watch): Past {
    return this.#pasts.get(watch) ?? this.#resetPast(watch, this.#wideOpenedAt, watch.position);
  }

  #resetPast(watch: Watch, openedAt: Revision, position: Revision): Past {
    const past = { openedAt, recent: new RecentStates(position) };
    this.#pasts.set(watch, past);
    if (this.#watches.isWide(watch)) this.#wideOpenedAt = openedAt;
    return past;
  }

  /** Delivers the ends among the events. Returns the waiters whose tasks must be read instead. */
  #apply(watch: Watch, events: readonly WatchEvent[]): Map<string, ReadonlySet<Waiter>> {
    const { openedAt, recent } = this.#pastOf(watch);
    const unsure = new Map<string, ReadonlySet<Waiter>>();
    for (const event of events) {
      recent.note(event);
      const key = parseTaskKey(event.key);
      const waiters = key && watch.topics.get(key.id);
      if (!key || !waiters) continue;
      const state = event.type === "put" && key.part === "state" ? finalIn(event.entry) : undefined;
      if (!state && !(event.type === "delete" && key.part === "spec")) continue;
      const at = event.modRevision;
      if (at <= openedAt || !deliver(waiters, state, at, at)) unsure.set(key.id, waiters);
    }
    return unsure;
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
 * Whether the watch covers the end of the waiter's task. If it was delivered recently, the waiter
 * gets it here.
 */
function isCoveredByWatch({ recent, openedAt }: Past, id: string, waiter: Waiter): boolean {
  if (waiter.openAt < recent.since) return false;
  const last = recent.of(id);
  if (!last || last.revision <= waiter.openAt) return true;
  if (last.revision <= openedAt || last.revision < waiter.since) return false;
  const state = last.state && finalIn(last.state);
  if (state || !last.state) waiter.resolve(state);
  return true;
}

/** The first of the last `replayed` revisions at which a waiter knows its task to be open. */
function earliestOpen(watch: Watch, newest: Revision, replayed: number): Revision {
  return Array.from(watch.topics.values(), knownOpen)
    .flat()
    .filter((openAt) => openAt > 0 && openAt >= newest - replayed)
    .reduce((first, openAt) => Math.min(first, openAt), newest);
}

/** One literal, because fields that follow a spread take more memory. */
function waiterOf(openAt: Revision, since: Revision): Waiter {
  const { promise, resolve, reject } = createDeferred<LastState>();
  return { promise, resolve, reject, openAt, since, left: false };
}

function finalIn(entry: Entry): StateRecord | undefined {
  const state = readOr(entry, decodeState);
  return state && isFinal(state.state) ? state : undefined;
}

function knownOpen(waiters: Iterable<Waiter>): Revision[] {
  return Array.from(waiters, ({ openAt }) => openAt);
}

/**
 * Delivers an end to all waiters that know of nothing later. `heldAt` is a revision at which it
 * held; returns false if that is too early for one of them.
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
