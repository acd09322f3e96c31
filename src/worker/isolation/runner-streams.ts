/**
 * Carries what an isolated handler writes to `ctx.stream` from its *runner* (its thread or process)
 * to the worker, which stores it. Each written value is a *chunk*.
 *
 * {@link RunnerStreams} sends the chunks, and {@link ChunkRelay} writes them to the real stream.
 * For backpressure, the handler waits after every {@link WINDOW_BYTES} until the worker sends a
 * *receipt*. If the worker refuses a chunk, it sends a receipt with the error, and the attempt
 * fails.
 */

import { parseMarked } from "../../base/non-finite.ts";
import { nextTurn, systemClock } from "../../base/time/clock.ts";
import type { AttemptAbort } from "../../task/attempts/attempt-abort.ts";
import type { TaskContext } from "../../task/define/context.ts";
import { requireStreamName, type StreamWriter } from "../../task/define/stream.ts";
import { AttemptStaleError, failureOf, rebuildError } from "../../task/failure.ts";
import { asFinal, Refusals } from "../streams/refusals.ts";
import { createStreamWriter, refuseLateWrite } from "../streams/stream-writer.ts";
import type { ChunkReceipt, ChunkReport } from "./protocol.ts";

const WINDOW_BYTES = 262_144;
/** Approximate size of a message besides its chunk. */
const MESSAGE_BYTES = 100;

/** The runner's side, for one attempt. */
export class RunnerStreams {
  #isClosed = false;
  /** Tracks rejected writes, to find those whose error the handler has ignored. */
  #rejectedWrites: Refusals | undefined;
  readonly #send: (report: ChunkReport) => void;
  #bytesSinceReceipt = 0;
  /** Set while the handler has to wait for a receipt, which resolves it. */
  #writable: PromiseWithResolvers<void> | undefined;
  /** The error with which the worker has refused a chunk. All later writes throw it. */
  #workerError: Error | undefined;

  constructor(send: (report: ChunkReport) => void) {
    this.#send = send;
  }

  /** Creates the writer that `ctx.stream(stream)` returns. */
  writer<Value>(stream: unknown, abort: AttemptAbort): StreamWriter<Value> {
    const name = requireStreamName(stream);
    const add = (json: string) => {
      if (this.#isClosed) return refuseLateWrite(name);
      if (this.#workerError) throw this.#workerError;
      this.#bytesSinceReceipt += json.length + MESSAGE_BYTES;
      const waits = this.#bytesSinceReceipt >= WINDOW_BYTES && !this.#writable;
      if (waits) this.#writable = Promise.withResolvers();
      this.#send({ kind: "chunk", name, json, waits });
      return this.#writable?.promise;
    };
    const refusals = () => {
      if (this.#isClosed) return undefined;
      this.#rejectedWrites ??= new Refusals();
      return this.#rejectedWrites;
    };
    return createStreamWriter(name, {
      add,
      refusalTracker: refusals,
      beginPipe: () => abort.signal,
    });
  }

  /** Called when the handler has returned. Rejects if it has ignored the error of a write. */
  async requireHandled(): Promise<void> {
    await this.#rejectedWrites?.requireHandled(systemClock);
  }

  close(): void {
    this.#isClosed = true;
    this.#rejectedWrites?.close();
  }

  /** Handles a receipt from the worker, and lets a waiting handler continue. */
  receive({ failure }: ChunkReceipt): void {
    this.#workerError ??= failure && rebuildError(failure);
    this.#writable?.resolve();
    this.#writable = undefined;
    this.#bytesSinceReceipt = 0;
  }
}

/** The worker's side, for one attempt. */
export class ChunkRelay {
  readonly #context: TaskContext;
  #send: (receipt: ChunkReceipt) => void;
  #firstError: unknown;
  #hasPassed = false;

  constructor(context: TaskContext, send: (receipt: ChunkReceipt) => void) {
    this.#context = context;
    this.#send = send;
  }

  /** Writes a chunk from the runner to the task's stream. Never rejects. */
  async pass({ name, json, waits }: ChunkReport): Promise<void> {
    if (this.#firstError) return;
    this.#hasPassed = true;
    try {
      await this.#context.stream(name).write(parseMarked(json));
      if (waits) this.#send({ kind: "receipt" });
    } catch (error) {
      // The attempt has lost its task or was aborted, so the chunk is not at fault. Any other error
      // is final, because a retry would write the same chunk.
      const isLate = error instanceof AttemptStaleError || error === this.#context.signal.reason;
      this.#firstError ??= isLate ? error : asFinal(error);
      this.#send({ kind: "receipt", failure: failureOf(error) });
    }
  }

  /** Called when the handler has ended. @throws the error of a chunk that was refused. */
  async close(): Promise<void> {
    this.#send = () => {};
    // The last chunk may have arrived together with the result. Give its write time to fail.
    if (this.#hasPassed) await nextTurn(systemClock);
    if (this.#firstError) throw this.#firstError;
  }
}
