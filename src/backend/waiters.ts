/**
 * Waits for tasks to end; all waiters of a process share one watch.
 *
 * A waiter cannot miss the end. First it is registered. Then either the task is known to have been
 * open at a revision from which on the watch has forgotten nothing, or the task's state is read.
 * The read shows an end up to its own revision, and the watch, which began at or before that
 * revision, delivers any later one. So waiting for a task that was just enqueued needs no read: the
 * watch remembers for a while what it has delivered (see `recent-states.ts`), and it starts a
 * little in the past, where the first waiters know their tasks to have been open.
 *
 * The range of a running watch cannot be changed, so it covers all tasks, and events are dispatched
 * by id. A task may be retried by hand after its end while the watch lags behind, so an end that is
 * older than what a waiter knows is ignored. For the same reason, an end from before the watch was
 * opened is not delivered; instead the task is read. So it is for an end from before the app's own
 * last change of the task. The watch starts with the first waiter and ends once there has been
 * none for a while. Only the waiters keep the process alive.
 *
 * If history is lost, the tasks of all waiters are read until that succeeds. While the store is
 * away, reads are repeated; waiters keep waiting until their own time is over.
 */

import { onAbort } from "../base/async/aborted.ts";
import { createDeferred, type Deferred } from "../base/async/deferred.ts";
import type { Runtime } from "../base/async/loop.ts";
import { publish } from "../base/events/events.ts";
import { holdProcess, releaseProcess } from "../base/time/clock.ts";
import { copyJson } from "../base/values/json.ts";
import { SharedWatch } from "../coordination/shared-watch.ts";
import { untilAnswered } from "../coordination/until-answered.ts";
import { getSince } from "../store/read-since.ts";
import type { Entry, Revision, Store, WatchEvent } from "../store/store.ts";
import {
  HistoryLostError,
  StoreClosedError,
  type StoreError,
  StoreRefusedError,
} from "../store/store-errors.ts";
import { parseTaskKey, taskKey, tasksRange } from "../task/keys/keyspace.ts";
import { currentRevision } from "../task/read/current-revision.ts";
import { readOr } from "../task/read/task-reader.ts";
import { decodeState } from "../task/records/decode.ts";
import type { StateRecord } from "../task/records/records.ts";
import { isFinal } from "../task/records/state.ts";
import type { OwnWrites } from "./own-writes.ts";
import { RecentStates } from "./recent-states.ts";

const KEEP_IDLE_MS = 10_000;
const READS_AT_ONCE = 16;
/**
 * For each waiter that saves a read in this way, the watch may start this many revisions earlier.
 */
const REPLAYED_PER_WAITER = 10;
const REPLAYED_MAX = 4_000;

/** The result of a wait: the final state, or `undefined` if the task was removed. */
export type LastState = StateRecord | undefined;

interface Waiter extends Deferred<LastState> {
  /** A revision at which the task had not ended, as far as is known. */
  openAt: Revision;
  /** An earlier end may have been replaced before the wait began. */
  readonly since: Revision;
  /** Whether the wait was given up. */
  left: boolean;
  /** Aborts the read that serves only this waiter. */
  reading?: AbortController;
}

/** All waits of a process. */
export class Waiters {
  readonly #store: Store;
  readonly #runtime: Runtime;
  readonly #writes: OwnWrites | undefined;
  readonly #closing = new AbortController();
  readonly #watch: SharedWatch<Waiter>;
  /** A task that ended up to this revision may have been reopened, so it has to be read. */
  #openedAt: Revision = 0;
  #recent = new RecentStates(0);

  constructor(store: Store, runtime: Runtime, writes?: OwnWrites) {
    this.#writes = writes;
    this.#store = store;
    this.#runtime = runtime;
    this.#watch = new SharedWatch(store, runtime, {
      name: "waiters",
      range: tasksRange(""),
      hasHeartbeat: true,
      background: this.#isShared,
      idleMs: KEEP_IDLE_MS,
      currentRevision: () => currentRevision(store),
      apply: (events) => this.#readEach(this.#apply(events)),
      skipped: (revision) => {
        // From now on new waiters make their own read, unless they know of a later revision.
        this.#openedAt = revision;
        this.#recent = new RecentStates(revision);
        return this.#readEach(this.#watch.topics);
      },
      failed: (error) => {
        if (error instanceof HistoryLostError) {
          publish("etask:watch:relisted", { range: "task/", reason: error.message });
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
    return this.#watch.topics.keys();
  }

  /** Number of current waiters. */
  get size(): number {
    let size = 0;
    for (const waiters of this.#watch.topics.values()) size += waiters.size;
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
    this.#watch.add(id, waiter);
    try {
      this.#cover(id, waiter, openAt).catch(waiter.reject);
      return await waiter.promise;
    } finally {
      forget?.();
      if (this.#holdsProcess(signal)) releaseProcess();
      waiter.left = true;
      waiter.reading?.abort();
      this.#watch.delete(id, waiter);
    }
  }

  /** Ends the watch and fails every wait with `STORE_CLOSED`. */
  async close(): Promise<void> {
    this.#closing.abort();
    this.#rejectAll(new StoreClosedError());
    await this.#watch.close();
  }

  /** In memory an endless wait is in vain once the process has nothing else to do. */
  #holdsProcess(signal: AbortSignal | undefined): boolean {
    return signal !== undefined || this.#isShared;
  }

  /** Whether other processes can end a task. */
  get #isShared(): boolean {
    return this.#store.url !== undefined;
  }

  #rejectAll(error: StoreError): void {
    for (const waiters of this.#watch.topics.values()) {
      for (const waiter of waiters) waiter.reject(error);
    }
  }

  /** Makes sure that the task's end is delivered, now or later. */
  async #cover(id: string, waiter: Waiter, openAt: Revision | undefined): Promise<void> {
    if (!this.#watch.isRunning) await this.#watch.open(() => this.#findStart());
    if (waiter.left || !this.#watch.isRunning) return;
    if (openAt !== undefined && isNotified(this.#recent, this.#openedAt, id, waiter)) return;
    waiter.reading = new AbortController();
    await untilAnswered(() => this.#read(id, [waiter]), this.#runtime, waiter.reading.signal);
  }

  /** The read must show everything that the watch has already passed, or nobody would see it. */
  async #read(id: string, all: Iterable<Waiter>): Promise<void> {
    // Waiters that arrive during the read may know of a later revision and make their own.
    const waiters = [...all];
    const since = Math.max(this.#watch.position, this.#openedAt, ...knownOpen(waiters));
    const entry = await getSince(this.#store, taskKey(id, "state"), since);
    const state = entry && finalIn(entry);
    if (entry && state) deliver(waiters, state, entry.modRevision);
    else if (entry) {
      for (const waiter of waiters) waiter.openAt = Math.max(waiter.openAt, entry.modRevision);
    } else if (!(await getSince(this.#store, taskKey(id, "spec"), since))) {
      // Without a state the task may not have been taken yet; without a spec it was removed.
      deliver(waiters, undefined);
    }
  }

  /** Where the watch starts: if possible, where the waiters know their tasks to be open. */
  async #findStart(): Promise<Revision> {
    const { signal } = this.#closing;
    const openedAt = await untilAnswered(() => currentRevision(this.#store), this.#runtime, signal);
    const replayed = Math.min(REPLAYED_MAX, REPLAYED_PER_WAITER * this.size);
    const known = Array.from(this.#watch.topics.values(), knownOpen).flat();
    const position = known
      .filter((openAt) => openAt > 0 && openAt >= openedAt - replayed)
      .reduce((first, openAt) => Math.min(first, openAt), openedAt);
    this.#openedAt = openedAt;
    this.#recent = new RecentStates(position);
    return position;
  }

  /**
   * Delivers the ends among the events. Returns the waiters whose tasks have to be read instead.
   */
  #apply(events: readonly WatchEvent[]): Map<string, ReadonlySet<Waiter>> {
    const unsure = new Map<string, ReadonlySet<Waiter>>();
    for (const event of events) {
      this.#recent.note(event);
      const key = parseTaskKey(event.key);
      const waiters = key && this.#watch.topics.get(key.id);
      if (!key || !waiters) continue;
      const state = event.type === "put" && key.part === "state" ? finalIn(event.entry) : undefined;
      if (!state && !(event.type === "delete" && key.part === "spec")) continue;
      const at = event.modRevision;
      if (at <= this.#openedAt || !deliver(waiters, state, at, at)) unsure.set(key.id, waiters);
    }
    return unsure;
  }

  #readEach(tasks: ReadonlyMap<string, ReadonlySet<Waiter>>): Promise<unknown> | undefined {
    if (tasks.size === 0) return undefined;
    const all = tasks.entries();
    const lane = async () => {
      for (const [id, waiters] of all) await this.#read(id, waiters);
    };
    return Promise.all(Array.from({ length: READS_AT_ONCE }, lane));
  }
}

/**
 * Whether the watch covers the end of the waiter's task. If it was delivered recently, the waiter
 * gets it here.
 */
function isNotified(recent: RecentStates, openedAt: Revision, id: string, waiter: Waiter): boolean {
  if (waiter.openAt < recent.since) return false;
  const last = recent.of(id);
  if (!last || last.revision <= waiter.openAt) return true;
  if (last.revision <= openedAt || last.revision < waiter.since) return false;
  const state = last.state && finalIn(last.state);
  if (state || !last.state) waiter.resolve(state);
  return true;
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
