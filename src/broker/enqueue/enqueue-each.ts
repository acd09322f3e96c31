/**
 * Enqueues tasks from an async iterator of any length.
 *
 * While one batch is being written, the next one is collected. So a fast source is sent in full
 * batches, and a slow one without delay. Only a bounded number of tasks is buffered; while the
 * buffer is full, the source is not read. If the process dies, tasks written by then stay.
 */
import { onAbort } from "../../base/async/aborted.ts";
import { givenUp } from "../../store/bounded-store.ts";
import {
  EnqueueCutError,
  type EnqueuedCount,
  type EnqueueRequest,
} from "../../task/define/enqueuer.ts";
import type { WaitOptions } from "../../task/define/handle.ts";
import {
  EnqueueBatch,
  type EnqueueBatchDeps,
  type EnqueueFailure,
  type WithBoundedStore,
} from "./enqueue-batch.ts";
import { BATCH_BYTES, BATCH_TASKS } from "./enqueue-many.ts";
import type { EncodedSpec } from "./spec.ts";

interface EnqueueEachDeps {
  /** Supplies the store for a later `resume()`, with that call's own timeout and signal. */
  readonly withBoundedStore: WithBoundedStore;
  readonly encode: (request: EnqueueRequest, index: number) => EncodedSpec;
}

/**
 * Enqueues all tasks of `source`; resolves when the source has ended and all tasks are durable.
 * `firstDeps` has the store for this call; each `resume()` of its error gets another.
 *
 * @throws EnqueueCutError (`ENQUEUE_CUT`) when the source throws, an input is refused, or the store
 *   did not take all tasks; it says how many were accepted.
 */
export function enqueueEach(
  deps: EnqueueEachDeps,
  source: AsyncIterator<EnqueueRequest>,
  firstDeps: EnqueueBatchDeps,
): Promise<EnqueuedCount> {
  const stream = new EnqueueStream(deps, source);
  const run = async (batches: EnqueueBatchDeps): Promise<EnqueuedCount> => {
    try {
      await stream.run(batches);
    } catch (error) {
      const resume = (wait?: WaitOptions) => deps.withBoundedStore(wait, run);
      throw new EnqueueCutError(stream.count, error, resume);
    }
    return stream.count;
  };
  return run(firstDeps);
}

/** Reads the source and writes its tasks. It keeps its position, so `run` can be repeated. */
class EnqueueStream {
  readonly #deps: EnqueueEachDeps;
  readonly #source: AsyncIterator<EnqueueRequest>;
  /** The pending call of the source's `next()`. */
  #next: Promise<IteratorResult<EnqueueRequest>> | undefined;
  #readCount = 0;
  #ended = false;
  #sourceError: EnqueueFailure;
  /** Tasks read but not yet being written. */
  #waiting: EncodedSpec[] = [];
  #waitingBytes = 0;
  /** The batch that is being written, or was when the store failed. */
  #batch: EnqueueBatch | undefined;
  #runningFlush: Promise<void> | undefined;
  /** The error that kept some tasks of a batch from being written. */
  #failure: EnqueueFailure;
  /** Ends the wait for a slow source. */
  #interrupt: () => void = () => {};
  /** The counts of all completed batches. */
  #written: EnqueuedCount = { accepted: 0, created: 0 };

  constructor(deps: EnqueueEachDeps, source: AsyncIterator<EnqueueRequest>) {
    this.#deps = deps;
    this.#source = source;
  }

  /** Number of tasks, from the first one on, that are confirmed. */
  get count(): EnqueuedCount {
    let { accepted, created } = this.#written;
    for (const receipt of this.#batch?.landed() ?? []) {
      accepted += 1;
      if (receipt.created) created += 1;
    }
    return { accepted, created };
  }

  /** Enqueues the rest of the source, from where an earlier call stopped. */
  async run(deps: EnqueueBatchDeps): Promise<void> {
    const { signal } = deps.store;
    if (signal) onAbort(signal, () => this.#interrupt());
    this.#failure = undefined;
    this.#write(deps);
    while (!this.#ended && !this.#failure && !signal?.aborted) {
      await this.#readNext();
      if (!this.#failure) this.#write(deps);
      const isFull = this.#waiting.length >= BATCH_TASKS || this.#waitingBytes >= BATCH_BYTES;
      if (isFull) await this.#runningFlush;
    }
    await this.#runningFlush;
    const end = this.#failure ?? this.#sourceError;
    if (end) throw end.error;
    if (signal && !this.#ended) throw givenUp(signal);
  }

  /** Reads the next task, unless the store fails or the caller gives up first. */
  async #readNext(): Promise<void> {
    this.#next ??= this.#source.next();
    const next = this.#next;
    try {
      const step = await new Promise<IteratorResult<EnqueueRequest> | undefined>(
        (resolve, reject) => {
          this.#interrupt = () => resolve(undefined);
          next.then(resolve, reject);
        },
      );
      if (!step) return;
      this.#next = undefined;
      this.#ended = step.done === true;
      if (step.done) return;
      const encoded = this.#deps.encode(step.value, this.#readCount);
      this.#readCount += 1;
      this.#waiting.push(encoded);
      this.#waitingBytes += encoded.bytes.byteLength;
    } catch (error) {
      this.#sourceError = { error };
      this.#ended = true;
      // If `encode` threw, the source must be closed. An error from that would hide the first one.
      await Promise.resolve(this.#source.return?.()).catch(() => {});
    }
  }

  /** Starts to write the collected tasks and those that follow, unless a write is under way. */
  #write(deps: EnqueueBatchDeps): void {
    if (this.#runningFlush || (!this.#batch && this.#waiting.length === 0)) return;
    this.#runningFlush = this.#flush(deps).finally(() => {
      this.#runningFlush = undefined;
    });
  }

  /** Writes batches until no task waits. A batch that fails stays in `#batch` for `resume()`. */
  async #flush(deps: EnqueueBatchDeps): Promise<void> {
    while (this.#batch || this.#waiting.length > 0) {
      if (!this.#batch) {
        this.#batch = new EnqueueBatch(this.#waiting.splice(0));
        this.#waitingBytes = 0;
      }
      this.#failure = await this.#batch.send(deps);
      if (this.#failure) return this.#interrupt();
      this.#written = this.count;
      this.#batch = undefined;
    }
  }
}
