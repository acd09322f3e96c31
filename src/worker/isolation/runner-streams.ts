/**
 * Passes the chunks of an isolated handler to its worker. After every {@link WINDOW_BYTES}, the
 * handler waits until the worker has room. A chunk that the worker refuses fails the attempt.
 */
import { createDeferred, type Deferred } from "../../base/async/deferred.ts";
import type { AttemptAbort } from "../../task/attempts/attempt-abort.ts";
import type { TaskContext } from "../../task/define/context.ts";
import { requireStreamName, type StreamWriter } from "../../task/define/stream.ts";
import { failureOf, rebuildError } from "../../task/failure.ts";
import { createStreamWriter, refuseLateWrite } from "../streams/stream-writer.ts";
import type { ChunkReceipt, ChunkReport } from "./protocol.ts";

const WINDOW_BYTES = 262_144;
/** Approximate size of a message besides its chunk. */
const MESSAGE_BYTES = 100;

/** The runner's side, for one attempt. */
export class RunnerStreams {
  isClosed = false;
  readonly #send: (report: ChunkReport) => void;
  #bytes = 0;
  #room: Deferred<void> | undefined;
  #refusal: Error | undefined;

  constructor(send: (report: ChunkReport) => void) {
    this.#send = send;
  }

  writer<Value>(stream: unknown, abort: AttemptAbort): StreamWriter<Value> {
    const name = requireStreamName(stream);
    const add = (json: string) => {
      if (this.isClosed) return refuseLateWrite(name);
      if (this.#refusal) throw this.#refusal;
      this.#bytes += json.length + MESSAGE_BYTES;
      const waits = this.#bytes >= WINDOW_BYTES && !this.#room;
      if (waits) this.#room = createDeferred();
      this.#send({ kind: "chunk", name, json, waits });
      return this.#room?.promise;
    };
    return createStreamWriter(name, { add, pipes: () => abort.signal });
  }

  receive({ failure }: ChunkReceipt): void {
    this.#refusal ??= failure && rebuildError(failure);
    this.#room?.resolve();
    this.#room = undefined;
    this.#bytes = 0;
  }
}

/** The worker's side, for one attempt. */
export class ChunkRelay {
  readonly #context: TaskContext;
  #send: (receipt: ChunkReceipt) => void;
  #refusal: unknown;

  constructor(context: TaskContext, send: (receipt: ChunkReceipt) => void) {
    this.#context = context;
    this.#send = send;
  }

  async pass({ name, json, waits }: ChunkReport): Promise<void> {
    if (this.#refusal) return;
    try {
      await this.#context.stream(name).write(JSON.parse(json));
      if (waits) this.#send({ kind: "receipt" });
    } catch (error) {
      this.#refusal ??= error;
      this.#send({ kind: "receipt", failure: failureOf(error) });
    }
  }

  /** Called when the handler has ended. @throws the error of a chunk that was refused. */
  close(): void {
    this.#send = () => {};
    if (this.#refusal) throw this.#refusal;
  }
}
