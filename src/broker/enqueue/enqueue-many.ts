/**
 * Enqueues a list of tasks in the order given, and returns a handle for each.
 *
 * The requests have been validated before. They are encoded and written batch by batch, so a long
 * list needs little more memory than the requests and the handles. If a batch fails, the error says
 * which tasks are confirmed (`landed`) and which are not (`missing`), and can send the rest again.
 * Two requests with the same id, or the same key of `unique` or the like, make one task.
 */
import { Breather } from "../../base/async/breather.ts";
import type { Clock } from "../../base/time/clock.ts";
import type { IdSource } from "../../base/time/ids.ts";
import {
  EnqueuePartialError,
  type EnqueueRequest,
  type MissingTask,
} from "../../task/define/enqueuer.ts";
import type { TaskHandle, WaitOptions } from "../../task/define/handle.ts";
import { bulkSequences } from "./bulk-sequences.ts";
import type { EnqueueReceipt } from "./enqueue.ts";
import {
  EnqueueBatch,
  type EnqueueBatchDeps,
  type EnqueueFailure,
  type WithBoundedStore,
} from "./enqueue-batch.ts";
import { type EncodedSpec, idOf } from "./spec.ts";

/** Most tasks in a batch. */
export const BATCH_TASKS = 2_048;
/** Bytes of specs from which on a batch is full. */
export const BATCH_BYTES: number = 8 * 1_048_576;

/** Makes a handle from a receipt; the backend provides it. */
export type HandleMaker = (receipt: EnqueueReceipt) => TaskHandle;

interface EnqueueManyDeps {
  /** Supplies the store for a later `resume()`, with that call's own timeout and signal. */
  readonly withBoundedStore: WithBoundedStore;
  readonly clock: Clock;
  /** See {@link listSequences}. */
  readonly sequenceAt: (index: number) => string;
  /** Must be deterministic, because tasks may be sent again. */
  readonly encode: (request: EnqueueRequest, sequence: string) => EncodedSpec;
  readonly handleOf: HandleMaker;
}

/**
 * Returns a function that gives each request the ULID for its generated id and its position in the
 * queue. Those of the first batch are generated at once, and the others when they are needed.
 */
export function listSequences(
  requests: readonly EnqueueRequest[],
  next: IdSource,
): (index: number) => string {
  const batchFrom = (from: number) => bulkSequences(requests.slice(from, from + BATCH_TASKS), next);
  const sequences = batchFrom(0);
  return (index) => {
    while (sequences.length <= index) sequences.push(...batchFrom(sequences.length));
    return sequences[index] as string;
  };
}

/**
 * Enqueues `requests`, and returns their handles in the same order. `firstDeps` has the store for
 * this call; each `resume()` gets another.
 *
 * @throws EnqueuePartialError (`ENQUEUE_PARTIAL`) when some tasks were not confirmed; its
 *   `resume()` sends those again, and may be called repeatedly.
 */
export function enqueueMany(
  deps: EnqueueManyDeps,
  requests: readonly EnqueueRequest[],
  firstDeps: EnqueueBatchDeps,
): Promise<TaskHandle[]> {
  const list = new EnqueueList(deps, requests);
  const run = async (batches: EnqueueBatchDeps): Promise<TaskHandle[]> => {
    const failure = await list.send(batches);
    const { landed, missing } = await list.report(new Breather(deps.clock));
    if (missing.length === 0) return landed;
    const resume = (wait?: WaitOptions) => deps.withBoundedStore(wait, run);
    throw new EnqueuePartialError(landed, missing, failure?.error, resume);
  };
  return run(firstDeps);
}

class EnqueueList {
  readonly #deps: EnqueueManyDeps;
  readonly #requests: readonly EnqueueRequest[];
  /** For each task that was sent: its handle, or else whether it was stored (`no`, `unknown`). */
  readonly #outcomes: (TaskHandle | MissingTask["applied"])[] = [];

  constructor(deps: EnqueueManyDeps, requests: readonly EnqueueRequest[]) {
    this.#deps = deps;
    this.#requests = requests;
  }

  /** Sends all tasks that are not confirmed, up to the first failure. */
  async send(deps: EnqueueBatchDeps): Promise<EnqueueFailure> {
    let sending: Promise<EnqueueFailure> | undefined;
    for (let from = 0; from < this.#requests.length;) {
      const indexes: number[] = [];
      const specs: EncodedSpec[] = [];
      let bytes = 0;
      for (; from < this.#requests.length && indexes.length < BATCH_TASKS; from += 1) {
        if (bytes >= BATCH_BYTES) break;
        // The task has a handle from an earlier `send`.
        if (typeof this.#outcomes[from] === "object") continue;
        const encoded = this.#deps.encode(this.#request(from), this.#deps.sequenceAt(from));
        indexes.push(from);
        specs.push(encoded);
        bytes += encoded.bytes.byteLength;
      }
      // Each batch is encoded while the one before it is being written.
      const failure = await sending;
      if (failure) return failure;
      sending = this.#sendBatch(indexes, new EnqueueBatch(specs), deps);
    }
    return sending;
  }

  async #sendBatch(
    indexes: readonly number[],
    batch: EnqueueBatch,
    deps: EnqueueBatchDeps,
  ): Promise<EnqueueFailure> {
    const failure = await batch.send(deps);
    for (const [at, index] of indexes.entries()) {
      const outcome = batch.outcome(at);
      // This try has not stored the task, but an earlier try may have, so it stays `unknown`.
      if (outcome === "no" && this.#outcomes[index] === "unknown") continue;
      this.#outcomes[index] = typeof outcome === "string" ? outcome : this.#deps.handleOf(outcome);
    }
    return failure;
  }

  /** Sorts the tasks by outcome. `breather` yields to the event loop during a long list. */
  async report(breather: Breather): Promise<{ landed: TaskHandle[]; missing: MissingTask[] }> {
    const landed: TaskHandle[] = [];
    const missing: MissingTask[] = [];
    for (let index = 0; index < this.#requests.length; index += 1) {
      const outcome = this.#outcomes[index] ?? "no";
      if (typeof outcome === "object") landed.push(outcome);
      else {
        const id = idOf(this.#request(index), this.#deps.sequenceAt(index));
        missing.push({ index, id, applied: outcome });
        if (breather.isDue) await breather.breathe();
      }
    }
    return { landed, missing };
  }

  #request(index: number): EnqueueRequest {
    return this.#requests[index] as EnqueueRequest;
  }
}
