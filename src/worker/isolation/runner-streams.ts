/**
 * Passes the chunks of an isolated handler to its worker. After every {@link WINDOW_BYTES}, the
 * handler waits until the worker accepts more. A chunk that the worker refuses fails the attempt.
 */
import { createDeferred, type Deferred } from "../../base/async/deferred.ts";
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
  #refusals: Refusals | undefined;
  readonly #send: (report: ChunkReport) => void;
  #bytes = 0;
  #writable: Deferred<void> | undefined;
  #refusal: Error | undefined;

  constructor(send: (report: ChunkReport) => void) {
    this.#send = send;
  }

  writer<Value>(stream: unknown, abort: AttemptAbort): StreamWriter<Value> {
    const name = requireStreamName(stream);
    const add = (json: string) => {
      if (this.#isClosed) return refuseLateWrite(name);
      if (this.#refusal) throw this.#refusal;
      this.#bytes += json.length + MESSAGE_BYTES;
      const waits = this.#bytes >= WINDOW_BYTES && !this.#writable;
      if (waits) this.#writable = createDeferred();
      this.#send({ kind: "chunk", name, json, waits });
      return this.#writable?.promise;
    };
    const refusals = () => {
      if (this.#isClosed) return undefined;
      this.#refusals ??= new Refusals();
      return this.#refusals;
    };
    return createStreamWriter(name, { add, refusals, pipes: () => abort.signal });
  }

  /** Rejects if the handler has not handled a refused write. */
  async requireHandled(): Promise<void> {
    await this.#refusals?.requireHandled(systemClock);
  }

  close(): void {
    this.#isClosed = true;
    this.#refusals?.close();
  }

  receive({ failure }: ChunkReceipt): void {
    this.#refusal ??= failure && rebuildError(failure);
    this.#writable?.resolve();
    this.#writable = undefined;
    this.#bytes = 0;
  }
}

/** The worker's side, for one attempt. */
export class ChunkRelay {
  readonly #context: TaskContext;
  #send: (receipt: ChunkReceipt) => void;
  #refusal: unknown;
  #hasPassed = false;

  constructor(context: TaskContext, send: (receipt: ChunkReceipt) => void) {
    this.#context = context;
    this.#send = send;
  }

  async pass({ name, json, waits }: ChunkReport): Promise<void> {
    if (this.#refusal) return;
    this.#hasPassed = true;
    try {
      await this.#context.stream(name).write(JSON.parse(json));
      if (waits) this.#send({ kind: "receipt" });
    } catch (error) {
      const isLate = error instanceof AttemptStaleError || error === this.#context.signal.reason;
      this.#refusal ??= isLate ? error : asFinal(error);
      this.#send({ kind: "receipt", failure: failureOf(error) });
    }
  }

  /** Called when the handler has ended. @throws the error of a chunk that was refused. */
  async close(): Promise<void> {
    this.#send = () => {};
    // The last chunk may have come together with the answer.
    if (this.#hasPassed) await nextTurn(systemClock);
    if (this.#refusal) throw this.#refusal;
  }
}
