/**
 * The handle that `delay` and `enqueue` return, with which a program awaits, watches, reads and
 * changes one task. Waits go to `Waiters`, reads to the store, and changes to `TaskControl`. If the
 * handle's app closes and another app has the same store open, the handle repeats its call there.
 *
 * The private methods at the end serve an enqueue within the user's own PostgreSQL transaction,
 * which only a store with an `inbox` supports. `delay(input, { tx, unique: "k" })` goes through
 * these stages:
 *
 * 1. The transaction is uncommitted. The enqueue is a *deposit*, which a rollback would discard.
 * 2. It has committed. Because of `unique`, the deposit is a *request* that a process still has to
 *    carry out. A plain enqueue skips this stage.
 * 3. The request has created the task, or has joined an existing one, whose id the handle adopts.
 *
 * A wait goes on through all stages. Reads and changes never wait for the commit, because their
 * caller may be the one who has to make it.
 */

import { holdProcess, releaseProcess } from "../base/async/hold-process.ts";
import { awaited, limitWait, waitMs } from "../base/async/wait-limit.ts";
import { untilOver, within } from "../base/async/within.ts";
import type { Clock } from "../base/time/clock.ts";
import { isEnvelope } from "../base/values/envelope.ts";
import { requireKnownKeys, requireNoOptions } from "../base/values/options.ts";
import type { Epoch } from "../store/epochs.ts";
import { REQUEST_PREFIX } from "../store/inbox.ts";
import type { Revision, Store } from "../store/store.ts";
import { isUnavailable, StoreClosedError } from "../store/store-errors.ts";
import type { PlainStore } from "../store/views.ts";
import { type LogOptions, type LogPage, readLog } from "../task/attempts/log.ts";
import type { Coder } from "../task/codec/coder.ts";
import type {
  CancelOptions,
  CancelReceipt,
  ManualRetryOptions,
  Reschedule,
  RetryPlan,
  RetryPlanOptions,
  TaskControl,
} from "../task/define/control.ts";
import type { AskOptions, Settlement, TaskHandle, WaitOptions } from "../task/define/handle.ts";
import { type SendSignalOptions, type Signal, SignalRefusedError } from "../task/define/signal.ts";
import type { StreamOptions, StreamReader, TaskStream } from "../task/define/stream.ts";
import { type CallInTransaction, requireOwnTask } from "../task/enqueue/join-check.ts";
import {
  shownFailure,
  TaskCancelledError,
  TaskEndedError,
  TaskExpiredError,
  TaskFailedError,
  TaskNotFoundError,
} from "../task/failure.ts";
import { taskKey } from "../task/keys/keyspace.ts";
import {
  isTaskUnfinished,
  type Located,
  locateTask,
  notFound,
  type RequestWait,
} from "../task/read/locate-task.ts";
import { isBeingRemoved, readTask, type StoredTask } from "../task/read/task-reader.ts";
import { type TaskView, viewOf } from "../task/read/view.ts";
import { resultForCaller } from "../task/records/lost-getters.ts";
import { isFinal } from "../task/records/state.ts";
import type { StateRecord } from "../task/records/state-record.ts";
import { answerBeforeEnd } from "./answer.ts";
import { uncommittedTask, untilTransactionEnds } from "./deposited.ts";
import type { NoWorkerWarning } from "./no-worker-warning.ts";
import type { StreamEvents, StreamReaderDeps } from "./stream-pass.ts";
import { readerOfEvents, streamEvents } from "./stream-reader.ts";
import { watchTask } from "./watch-task.ts";

const WAIT_OPTIONS = ["timeout", "signal"];
const OUTAGE_PAUSE_MS = 500;
const STILL_OPEN = "Its transaction is still open. Commit it first, or roll it back.";
const ROLLED_BACK =
  "Its transaction was rolled back or lost in a failover, or its retention period has passed.";

/** The services of an app that its handles use. */
export interface BackendHandleDeps extends StreamReaderDeps {
  readonly store: PlainStore;
  readonly clock: Clock;
  /** Warns if somebody waits for a task that no worker will take. */
  readonly attendance: NoWorkerWarning;
  /** The ids of the tasks on which a handle's `watch` is running. */
  readonly watched: string[];
  readonly control: TaskControl;
}

/** What an enqueue reports about its task, from which the handle is made. */
export interface HandleReceipt {
  readonly id: string;
  /** The revision of the enqueue; 0 for a handle that was made from an id alone. */
  readonly revision: Revision;
  readonly created: boolean;
  readonly replaced?: boolean;
  /** Describes the enqueue, if it was made in a user's transaction. */
  readonly deposited?: CallInTransaction;
  /** Whether the enqueue is a request that has yet to be carried out. */
  readonly requested?: boolean;
}

/** A {@link TaskHandle} over a store. */
export class BackendHandle implements TaskHandle {
  /** Changes if it turns out that the request with this id has joined another task. */
  id: string;
  readonly revision: Revision;
  readonly created: boolean;
  readonly enqueued: TaskHandle["enqueued"];
  /** A function, because the handle may outlive its app and then uses the next one. */
  readonly #backend: () => BackendHandleDeps;
  /** A revision at which the task is known to exist and not to have ended. */
  #unfinishedAt: Revision | undefined;
  /** The store's epoch (period without lost writes) in which that revision is valid. */
  #unfinishedEpoch: Epoch | undefined;
  /**
   * An enqueue in a user's transaction, until the stored task is known to be the one that it made.
   * Another enqueue may have got the id first.
   */
  #unverifiedEnqueue: CallInTransaction | undefined;
  /** Whether a request with this id is waiting; `"maybe"` for a handle made from an id alone. */
  #hasRequest: "yes" | "maybe" | "no";
  /**
   * True until the first wait, if this handle's call has just started the task, and so came after
   * all earlier requests. A task with `retention: 0` could end and be removed during a needless
   * lookup.
   */
  #skipsRequestLookup: boolean;

  constructor(
    backend: () => BackendHandleDeps,
    { id, revision, created, replaced = false, deposited, requested }: HandleReceipt,
    unfinishedAt: Revision | undefined,
    epoch: Epoch | undefined,
  ) {
    this.#backend = backend;
    this.id = id;
    this.revision = revision;
    this.created = created;
    const how = created ? "created" : replaced ? "replaced" : "joined";
    this.enqueued = requested ? "requested" : how;
    this.#hasRequest = requested ? "yes" : revision === 0 ? "maybe" : "no";
    this.#unfinishedAt = unfinishedAt;
    this.#unfinishedEpoch = epoch;
    this.#skipsRequestLookup = unfinishedAt !== undefined && this.#hasRequest === "no";
    this.#unverifiedEnqueue = deposited;
  }

  get #validUnfinishedAt(): Revision | undefined {
    return this.#unfinishedEpoch?.ended.aborted ? undefined : this.#unfinishedAt;
  }

  toJSON(): string {
    return this.id;
  }

  async result(options: WaitOptions = {}): Promise<unknown> {
    requireKnownKeys("result", options, WAIT_OPTIONS);
    const end = await this.#wait(options);
    if (end.state === "succeeded") return end.result;
    if (end.state === "failed") throw new TaskFailedError(this.id, end.error);
    if (end.state === "cancelled") throw new TaskCancelledError(`Task ${this.id} was cancelled.`);
    throw new TaskExpiredError(`Task ${this.id} was not started in time.`);
  }

  async settle(options: WaitOptions = {}): Promise<Settlement> {
    requireKnownKeys("settle", options, WAIT_OPTIONS);
    return this.#wait(options);
  }

  /** Not async, to save the memory of a promise and a stack frame for each wait. */
  #wait({ timeout, signal }: WaitOptions): Promise<Settlement> {
    const ms = waitMs(timeout);
    return ms === undefined ? this.#untilSettled(signal) : this.#untilSettledWithin(ms, signal);
  }

  async #untilSettledWithin(ms: number, signal: AbortSignal | undefined): Promise<Settlement> {
    const { clock } = this.#backend();
    const timeoutText = () =>
      `Timed out after ${ms} ms waiting for task ${this.id}. The task itself continues.`;
    using limit = limitWait({ clock, ms, signal, late: timeoutText });
    return await this.#untilSettled(limit.signal);
  }

  async #untilSettled(signal: AbortSignal | undefined): Promise<Settlement> {
    const backend = this.#backend();
    backend.attendance.begin();
    try {
      const stateAt = backend.store.inbox ? await this.#awaitTransaction(backend, signal) : 0;
      const ended = await backend.waiters.wait(this.id, this.#validUnfinishedAt, signal, stateAt);
      if (ended === undefined) throw new TaskNotFoundError(this.id);
      return await settlementOf(ended, backend.coder);
    } catch (error) {
      if (!this.#canRetryInNextApp(backend, error)) throw error;
      return this.#untilSettled(signal);
    }
  }

  async state(...extra: []): Promise<TaskView> {
    requireNoOptions("state", extra);
    const task = await this.#read(readTask, (uncommitted) => uncommitted);
    if (!task || isBeingRemoved(task)) throw new TaskNotFoundError(this.id);
    return viewOf(task);
  }

  async *watch(options: { signal?: AbortSignal } = {}): AsyncGenerator<TaskView, void> {
    requireKnownKeys("watch", options, ["signal"]);
    for await (const task of BackendHandle.records(this, options.signal)) yield viewOf(task);
  }

  /** Yields the task's stored records now and after each change, until it has ended. */
  static async *records(
    handle: BackendHandle,
    signal: AbortSignal | undefined,
  ): AsyncGenerator<StoredTask, void> {
    const backend = handle.#backend();
    const { store, watched, attendance } = backend;
    const { id } = handle;
    watched.push(id);
    attendance.begin();
    try {
      if (store.inbox) await handle.#awaitTransaction(backend, signal);
      const options = { signal, unfinishedAt: () => handle.#validUnfinishedAt };
      const changes = watchTask(store, handle.id, options);
      for await (const task of awaited(changes, signal)) {
        yield task;
        if (task.state && isFinal(task.state.state)) return;
      }
    } catch (error) {
      if (signal?.aborted && error === signal.reason) return;
      if (!handle.#canRetryInNextApp(backend, error)) throw error;
      yield* BackendHandle.records(handle, signal);
    } finally {
      watched.splice(watched.indexOf(id), 1);
    }
  }

  log(options?: LogOptions): Promise<LogPage> {
    const read = (store: PlainStore, id: string) => readLog(store, id, options);
    return this.#read(read, () => read(this.#backend().store, this.id));
  }

  stream(stream: TaskStream | string, options: StreamOptions = {}): StreamReader<never> {
    return readerOfEvents(stream, options, (name) => this.#events(name, options));
  }

  /** Yields a stream's events. If the app closes, continues after the last one in the next app. */
  async *#events(name: string, options: StreamOptions): StreamEvents {
    const backend = this.#backend();
    let { after } = options;
    backend.attendance.begin();
    let events: StreamEvents | undefined;
    try {
      if (backend.store.inbox) await this.#awaitTransaction(backend, options.signal);
      events = streamEvents(backend, this.id, name, options);
      for (let next = await events.next(); ; next = await events.next()) {
        if (next.done) return next.value;
        after = next.value.cursor;
        yield next.value;
      }
    } catch (error) {
      if (!this.#canRetryInNextApp(backend, error)) throw error;
      return yield* this.#events(name, { ...options, after });
    } finally {
      await events?.return(undefined);
    }
  }

  cancel(options?: CancelOptions): Promise<CancelReceipt> {
    if (options?.tx !== undefined) return this.#backend().control.cancel(this.id, options);
    return this.#change(({ control }) => control.cancel(this.id, options));
  }

  signal(signal: Signal, value?: unknown, options?: SendSignalOptions): Promise<Revision> {
    const send = ({ control }: BackendHandleDeps) =>
      control.signal(this.id, signal, value, options);
    return options?.tx === undefined ? this.#change(send) : send(this.#backend());
  }

  async ask(signal: Signal, value?: unknown, options: AskOptions = {}): Promise<never> {
    requireKnownKeys("ask", options, ["id", "by", "reason", ...WAIT_OPTIONS]);
    const { timeout, signal: abort, ...sent } = options;
    const ms = waitMs(timeout);
    const epoch = this.#backend().store.epochs?.current;
    const receipt = await this.#change(({ control }) =>
      control.sendAsking(this.id, signal, value, sent),
    );
    const asked = { key: receipt.key, at: receipt.at, epoch };
    const { store, clock, coder } = this.#backend();
    const name = typeof signal === "string" ? signal : signal.name;
    const timeoutText = () =>
      `Timed out after ${ms} ms waiting for task ${this.id} to answer the signal ${name}. The ` +
      "signal was sent. To wait again, ask with the same id; etask tasks tree shows unread signals.";
    using limit = limitWait({ clock, ms, signal: abort, late: timeoutText });
    const untilEnd = (until: AbortSignal) => this.#untilSettled(until);
    const answer = await answerBeforeEnd({ store, clock }, asked, limit.signal, untilEnd);
    if (answer?.error) throw new SignalRefusedError(this.id, name, shownFailure(answer.error));
    if (answer) return (await coder.decode(answer.value)) as never;
    throw new TaskEndedError(`Task ${this.id} has ended without answering the signal ${name}.`);
  }

  async reschedule(when: Reschedule, ...extra: []): Promise<Revision> {
    requireNoOptions("reschedule", extra);
    return this.#change(({ control }) => control.reschedule(this.id, when));
  }

  async setPriority(priority: number, ...extra: []): Promise<Revision> {
    requireNoOptions("setPriority", extra);
    return this.#change(({ control }) => control.update(this.id, { priority }));
  }

  async edit(input: unknown, ...extra: []): Promise<Revision> {
    requireNoOptions("edit", extra);
    return this.#change(({ control }) => control.edit(this.id, input));
  }

  retry(options: RetryPlanOptions & { dryRun: true }): Promise<RetryPlan>;
  retry(
    options?: ManualRetryOptions & { dryRun?: false },
  ): Promise<BackendHandle & Pick<RetryPlan, "warnings">>;
  retry(
    options?: RetryPlanOptions,
  ): Promise<(BackendHandle & Pick<RetryPlan, "warnings">) | RetryPlan>;
  async retry(options?: RetryPlanOptions): Promise<BackendHandle | RetryPlan> {
    const epoch = this.#backend().store.epochs?.current;
    const answer = await this.#change(({ control }) => control.retry(this.id, options));
    // A dry run returns the plan.
    if ("reruns" in answer) return answer;
    const { id, revision, warnings } = answer;
    this.#unfinishedAt = revision;
    this.#unfinishedEpoch = epoch;
    const receipt = { id, revision, created: false };
    const next = new BackendHandle(this.#backend, receipt, revision, epoch);
    return Object.assign(next, { warnings });
  }

  /** Reads the task. Before the commit, `preview` answers from the task as it will be. */
  #read<T>(read: Read<T>, preview: (task: StoredTask) => T | Promise<T>): Promise<T> {
    return this.#unlessUncommitted(preview, async (backend) => {
      const found = await this.#locate(backend, read, "briefly");
      // While the request waits, its task does not exist yet. An ended task with this id is an
      // earlier run, and must not be mistaken for it.
      const awaitsCreation = found.isRequested && (!found.value || this.#hasRequest === "yes");
      if (awaitsCreation && !(await isTaskUnfinished(backend.store, found.id)))
        throw notFound(found);
      await this.#verifyEnqueue(backend.store, found.isRequested, undefined);
      return found.value;
    });
  }

  /** Changes the task with `use`, which itself carries out the requests that came before it. */
  #change<T>(use: (backend: BackendHandleDeps) => Promise<T>): Promise<T> {
    return this.#unlessUncommitted(undefined, async (backend) => {
      if (!backend.store.inbox) return use(backend);
      const mayHaveJoined = this.#hasRequest === "yes";
      const found = mayHaveJoined ? await this.#locate(backend, stateRevision, "never") : undefined;
      await this.#verifyEnqueue(backend.store, found?.isRequested === true, undefined);
      return use(backend);
    });
  }

  /** Calls `use`. Before the task's transaction has committed, calls `preview` or throws. */
  async #unlessUncommitted<T>(
    preview: ((task: StoredTask) => T | Promise<T>) | undefined,
    use: (backend: BackendHandleDeps) => Promise<T>,
  ): Promise<T> {
    const backend = this.#backend();
    const { store } = backend;
    try {
      if (store.inbox) {
        const uncommitted = await uncommittedTask(store, this.id);
        if (uncommitted && preview) return await preview(uncommitted);
        const request = this.#hasRequest === "yes" && store.inbox.pending(REQUEST_PREFIX + this.id);
        if (uncommitted || (request && (await request.isOpen()))) {
          throw new TaskNotFoundError(this.id, STILL_OPEN);
        }
      }
      return await use(backend);
    } catch (error) {
      if (!this.#canRetryInNextApp(backend, error)) throw error;
      return this.#unlessUncommitted(preview, use);
    }
  }

  /**
   * Precedes each wait on a store with an inbox. Waits until the task's transaction has ended and
   * its requests are carried out, and checks that the task is this handle's. Returns the revision
   * of the task's state, or 0 if that was not read.
   */
  async #awaitTransaction(
    backend: BackendHandleDeps,
    signal: AbortSignal | undefined,
  ): Promise<Revision> {
    const { store, clock } = backend;
    const epoch = store.epochs?.current;
    await untilTransactionEnds(store, this.id, signal, this.#hasRequest === "yes");
    const signals = signal ? [signal] : [];
    const requests = this.#skipsRequestLookup ? undefined : store.inbox?.requests;
    this.#skipsRequestLookup = false;
    const pauseIfUnavailable = async (error: unknown): Promise<undefined> => {
      if (!isUnavailable(error)) throw error;
      await untilOver({ ms: OUTAGE_PAUSE_MS, clock, signals });
    };
    let found: Located<Revision> | undefined;
    while (!found && requests && (requests.isUsed || this.#hasRequest !== "no")) {
      const lookup = this.#locate(backend, stateRevision, signal ?? new AbortController().signal);
      holdProcess();
      found = await within(lookup, { signals }).catch(pauseIfUnavailable).finally(releaseProcess);
      signal?.throwIfAborted();
    }
    await this.#verifyEnqueue(store, false, signal);
    return epoch?.ended.aborted ? 0 : (found?.value ?? 0);
  }

  /** Looks the task up. If its request has joined another task, adopts that task's id. */
  async #locate<T>(
    backend: BackendHandleDeps,
    read: Read<T>,
    wait: RequestWait,
  ): Promise<Located<T>> {
    const found = await locateTask(backend, this.id, read, wait);
    if (found.id !== this.id) this.#unverifiedEnqueue = undefined;
    this.id = found.id;
    if (!found.isRequested) this.#hasRequest = "no";
    return found;
  }

  /**
   * Throws if an enqueue in a user's transaction has left neither a task nor a waiting request
   * (`isRequested`), or if its id belongs to a task from another enqueue.
   */
  async #verifyEnqueue(store: Store, isRequested: boolean, signal: AbortSignal | undefined) {
    const call = this.#unverifiedEnqueue;
    if (call === undefined) return;
    // `null` means that the read failed. The check is then skipped, and the caller reports the
    // outage or waits it out.
    const read = store.get(taskKey(this.id, "spec")).catch(() => null);
    const spec = await within(read, { signals: signal ? [signal] : [] });
    signal?.throwIfAborted();
    if (spec === undefined && !isRequested) throw new TaskNotFoundError(this.id, ROLLED_BACK);
    if (!spec) return;
    await requireOwnTask(store, call, spec);
    if (!isRequested) this.#unverifiedEnqueue = undefined;
  }

  /** Whether a call failed only because its app closed, and another app can repeat it. */
  #canRetryInNextApp(from: BackendHandleDeps, error: unknown): boolean {
    return error instanceof StoreClosedError && error.applied === "no" && from !== this.#backend();
  }
}

type Read<T> = (store: PlainStore, id: string) => Promise<T>;

async function stateRevision(store: Store, id: string): Promise<Revision> {
  return (await store.get(taskKey(id, "state")))?.modRevision ?? 0;
}

/**
 * Converts a task's final state into its outcome. The result or error is decoded only here, because
 * the watch of `Waiters` may see the ends of all tasks, also those that nobody awaits.
 */
async function settlementOf(end: StateRecord, coder: Coder): Promise<Settlement> {
  const { state, result, error } = end;
  if (state === "cancelled" || state === "expired") return { state };
  if (state === "succeeded") {
    const decoded = isEnvelope(result) ? await coder.decode(result) : result;
    return { state, result: resultForCaller(decoded, end.getters) };
  }
  if (error) return { state: "failed", error: await coder.decodeFailure(error) };
  return { state: "failed", error: { name: "Error", message: "No error was recorded." } };
}
