/**
 * Tells a worker when a task that it runs is cancelled.
 *
 * A cancel writes two keys: the request at `task/{id}#cancel`, and a *signal* under
 * `signal/{worker}/`, which is a notification and unrelated to the signals of workflows. The worker
 * has a single watch on that prefix. For each signal it reads the request and passes it to the
 * executor, which aborts the handler. The commit that ends the attempt deletes both keys.
 *
 * A signal may arrive before the worker knows that it has got the task. So the request is
 * remembered until its signal is deleted, and a signal for a task that does not run here is deleted
 * only after {@link UNMATCHED_MS}.
 *
 * Two other kinds of signal arrive in the same way:
 *
 * - A cancel without undos ends the task at once, so the attempt commits nothing. Its signal
 *   contains the request, and is deleted here.
 * - Another process may ask for this worker's time, to compare clocks
 *   (`task/processes/time-question.ts`).
 *
 * While the store is unreachable, no signals arrive. The request stays in the store, which refuses
 * to let the task wait again, and the Beat ends the task when its time is over.
 */

import { pause, type Runtime } from "../../base/async/loop.ts";
import { fieldsIn } from "../../base/values/json.ts";
import { deleteWorkerMessages } from "../../broker/moves/rescue-worker.ts";
import { follow } from "../../coordination/follower.ts";
import { untilAnswered } from "../../coordination/until-answered.ts";
import { del, keyUnchanged } from "../../store/part.ts";
import type { Entry, Revision, Store, WatchBatch } from "../../store/store.ts";
import { idOfSignalKey, signalRange, taskKey } from "../../task/keys/keyspace.ts";
import { isTimeQuestion, timeAnswer } from "../../task/processes/time-question.ts";
import { readOr } from "../../task/read/task-reader.ts";
import { decodeCancel } from "../../task/records/decode.ts";
import type { CancelRecord } from "../../task/records/records.ts";

/** How long a signal that matches no running task, or an answered one, stays before deletion. */
const UNMATCHED_MS = 5_000;

/** A request to cancel a task. */
export interface PendingCancel {
  readonly cancel: CancelRecord;
  /** Revision of the request, which only concerns the attempt that held the task then. */
  readonly revision: Revision;
}

/** The executor, as a {@link CancelInbox} sees it. */
export interface InboxEvents {
  /** Called with each cancel request. Returns whether the task runs here. */
  cancelWanted(id: string, cancelRequest: PendingCancel): boolean;
  /** Whether the task runs in this worker. */
  runs(id: string): boolean;
}

/** Receives the signals of one worker. */
export class CancelInbox {
  readonly #store: Store;
  readonly #runtime: Runtime;
  readonly #worker: string;
  readonly #events: InboxEvents;
  readonly #cancelRequests = new Map<string, PendingCancel>();

  constructor(store: Store, runtime: Runtime, worker: string, events: InboxEvents) {
    this.#store = store;
    this.#runtime = runtime;
    this.#worker = worker;
    this.#events = events;
  }

  /** The known cancel request for a task that is about to run. */
  cancelRequestOf(id: string): PendingCancel | undefined {
    return this.#cancelRequests.get(id);
  }

  /** Follows the signals until `signal` aborts. */
  follow(signal: AbortSignal): Promise<void> {
    const sink = {
      // Gets all existing signals when the watch starts. `apply` gets the changes after that.
      reset: (entries: readonly Entry[]) => {
        this.#cancelRequests.clear();
        for (const entry of entries) this.#onEntry(entry, signal);
      },
      apply: ({ events }: WatchBatch) => {
        for (const event of events) {
          if (event.type === "put") this.#onEntry(event.entry, signal);
          else this.#cancelRequests.delete(idOfSignalKey(event.key) ?? "");
        }
      },
    };
    return follow(this.#store, signalRange(this.#worker), sink, signal);
  }

  /** Deletes the remaining signals of a worker that has stopped. Throws what the store throws. */
  async clear(): Promise<void> {
    await deleteWorkerMessages(this.#store, this.#worker);
  }

  #onEntry(entry: Entry, signal: AbortSignal): void {
    const id = idOfSignalKey(entry.key);
    if (id === undefined) return;
    // A failure can be ignored: the store's driver reports it, and the Beat ends the task in time.
    this.#handle(id, entry, signal).catch(() => {});
  }

  async #handle(id: string, entry: Entry, signal: AbortSignal): Promise<void> {
    if (isTimeQuestion(entry.key)) return this.#answerTime(entry, signal);
    if (fieldsIn(entry.value).kind === "ended") return this.#stopEnded(id, entry, signal);
    return this.#readAndPassCancel(id, entry.key, signal);
  }

  /**
   * Writes this worker's time into the signal. That write arrives here as a signal, too. The asker
   * normally deletes it; if the asker has died, it is deleted here.
   */
  async #answerTime(entry: Entry, signal: AbortSignal): Promise<void> {
    const answer = timeAnswer(entry, this.#runtime.clock.now());
    if (answer) {
      await this.#store.commit([answer]);
      return;
    }
    await pause(this.#runtime, UNMATCHED_MS, signal);
    const { key, modRevision } = entry;
    const deletion = { guards: [keyUnchanged(key, modRevision)], writes: [del(key)] };
    if (!signal.aborted) await this.#store.commit([deletion]);
  }

  /** Handles an ordinary cancel. Deletes the signal at `key` if the task does not run here. */
  async #readAndPassCancel(id: string, key: string, signal: AbortSignal): Promise<void> {
    const read = () => this.#store.get(taskKey(id, "cancel"));
    const entry = await untilAnswered(read, this.#runtime, signal);
    if (entry && this.#passCancel(id, entry)) return;
    await pause(this.#runtime, UNMATCHED_MS, signal);
    if (signal.aborted || this.#events.runs(id)) return;
    this.#cancelRequests.delete(id);
    await this.#store.commit([{ guards: [], writes: [del(key)] }]);
  }

  /** Handles a cancel without undos: stops the handler, and deletes the signal. */
  async #stopEnded(id: string, entry: Entry, signal: AbortSignal): Promise<void> {
    if (!this.#passCancel(id, entry)) await pause(this.#runtime, UNMATCHED_MS, signal);
    const part = { guards: [keyUnchanged(entry.key, entry.modRevision)], writes: [del(entry.key)] };
    await untilAnswered(() => this.#store.commit([part]), this.#runtime, signal);
  }

  /** Passes a request to the executor. Returns whether its task runs here. */
  #passCancel(id: string, request: Entry): boolean {
    const cancel = readOr(request, decodeCancel);
    if (!cancel) return false;
    const cancelRequest = { cancel, revision: request.modRevision };
    this.#cancelRequests.set(id, cancelRequest);
    return this.#events.cancelWanted(id, cancelRequest);
  }
}
