/**
 * Receives signals about the tasks that this worker runs: the keys under `signal/{worker}/`.
 *
 * A single watch covers all of them. A signal means that `task/{id}#cancel` has a cancel request,
 * which is read and passed to the executor, and so to the handler. The outcome of the attempt
 * deletes both keys. A signal may arrive before the worker knows that its take succeeded. So a
 * request is remembered until its signal goes, and a signal for a task that does not run here is
 * deleted only after {@link STRAY_MS}.
 *
 * After a cancel without undos the task has ended already, and the attempt has no outcome. That
 * signal is its own request, and is deleted here.
 *
 * A signal may also ask for this worker's time (`task/processes/time-question.ts`).
 *
 * While the store is away no signals arrive. The request stays in the store, which refuses every
 * part that would let the task wait again, and Beat ends the task when its time is over.
 */

import { pause, type Runtime } from "../../base/async/loop.ts";
import { fieldsIn } from "../../base/values/json.ts";
import { clearSignals } from "../../broker/moves/rescue-worker.ts";
import { follow } from "../../coordination/follower.ts";
import { untilAnswered } from "../../coordination/until-answered.ts";
import { del, keyUnchanged } from "../../store/part.ts";
import type { Entry, Revision, Store, WatchBatch } from "../../store/store.ts";
import { idOfSignalKey, signalRange, taskKey } from "../../task/keys/keyspace.ts";
import { isTimeQuestion, timeAnswer } from "../../task/processes/time-question.ts";
import { readOr } from "../../task/read/task-reader.ts";
import { decodeCancel } from "../../task/records/decode.ts";
import type { CancelRecord } from "../../task/records/records.ts";

const STRAY_MS = 5_000;

/** A request to cancel a task. */
export interface PendingCancel {
  readonly cancel: CancelRecord;
  /** Revision of the request, which only concerns the attempt that held the task then. */
  readonly revision: Revision;
}

/** The executor, as an {@link CancelInbox} sees it. */
export interface InboxEvents {
  /** Called with each cancel request. Returns whether the task runs here. */
  cancelWanted(id: string, cancelRequest: PendingCancel): boolean;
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

  /** Deletes signals that will never be answered. Throws what the store throws. */
  async clear(): Promise<void> {
    await clearSignals(this.#store, this.#worker);
  }

  #onEntry(entry: Entry, signal: AbortSignal): void {
    const id = idOfSignalKey(entry.key);
    if (id === undefined) return;
    // The driver reports final errors of the store; Beat ends the task in time.
    this.#handle(id, entry, signal).catch(() => {});
  }

  async #handle(id: string, entry: Entry, signal: AbortSignal): Promise<void> {
    if (isTimeQuestion(entry.key)) return this.#answerTime(entry, signal);
    if (fieldsIn(entry.value).kind === "ended") return this.#stopEnded(id, entry, signal);
    return this.#check(id, entry.key, signal);
  }

  async #answerTime(entry: Entry, signal: AbortSignal): Promise<void> {
    const answer = timeAnswer(entry, this.#runtime.clock.now());
    if (answer) {
      await this.#store.commit([answer]);
      return;
    }
    await pause(this.#runtime, STRAY_MS, signal);
    const { key, modRevision } = entry;
    const stray = { guards: [keyUnchanged(key, modRevision)], writes: [del(key)] };
    if (!signal.aborted) await this.#store.commit([stray]);
  }

  async #check(id: string, key: string, signal: AbortSignal): Promise<void> {
    const read = () => this.#store.get(taskKey(id, "cancel"));
    const entry = await untilAnswered(read, this.#runtime, signal);
    if (entry && this.#pass(id, entry)) return;
    await pause(this.#runtime, STRAY_MS, signal);
    if (signal.aborted || this.#events.runs(id)) return;
    this.#cancelRequests.delete(id);
    await this.#store.commit([{ guards: [], writes: [del(key)] }]);
  }

  async #stopEnded(id: string, entry: Entry, signal: AbortSignal): Promise<void> {
    if (!this.#pass(id, entry)) await pause(this.#runtime, STRAY_MS, signal);
    const part = { guards: [keyUnchanged(entry.key, entry.modRevision)], writes: [del(entry.key)] };
    await untilAnswered(() => this.#store.commit([part]), this.#runtime, signal);
  }

  /** Passes a request to the executor. Returns whether its task runs here. */
  #pass(id: string, request: Entry): boolean {
    const cancel = readOr(request, decodeCancel);
    if (!cancel) return false;
    const cancelRequest = { cancel, revision: request.modRevision };
    this.#cancelRequests.set(id, cancelRequest);
    return this.#events.cancelWanted(id, cancelRequest);
  }
}
