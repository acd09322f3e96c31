/**
 * The embedded store writes through a write loop (`write-loop.ts`), which normally runs in another
 * thread. {@link StoreWriter} turns each write into a message to that loop, and returns a promise
 * of the answer. The loop answers in order, so answers are matched to requests by position.
 */
import type { Clock } from "../../base/time/clock.ts";
import { StoreBusyError, StoreUnavailableError } from "../store-errors.ts";
import { toError } from "./failure.ts";
import type { Answer, Request, Results } from "./requests.ts";
import { requestBytes } from "./write-loop.ts";

/** Connects callers to the writing loop. */
export interface WriterLink {
  send(requests: readonly Request[]): void;
  /** Sets whether the link keeps the process alive, which it must while answers are awaited. */
  hold(awaited: boolean): void;
  /** Resolves when all sent requests are answered and the loop has ended. */
  close(): Promise<void>;
}

/** Limits on the requests that are waiting for an answer. */
const PENDING_REQUESTS_MAX = 8_192;
const PENDING_BYTES_MAX = 67_108_864;

/** After this time a caller is told that the outcome is unknown. */
const ANSWER_MS_MAX = 15_000;
const OVERDUE_CHECK_MS = 1_000;

/** A request that the loop has not answered yet. */
interface Pending {
  readonly answered: PromiseWithResolvers<Results[keyof Results]>;
  readonly since: number;
  readonly bytes: number;
  /** The caller has already got a timeout error, so the answer will be dropped. */
  overdue: boolean;
}

/**
 * The callers' side of the writing loop: requests of one turn of the event loop are sent together,
 * and answers come back in order.
 *
 * If an answer takes too long (another process was stopped while it held the write lock), the call
 * fails with `applied: "unknown"`; the request stays in the queue and may still be applied. If the
 * loop is lost, all waiting calls fail in the same way, and later ones fail with `applied: "no"`.
 */
export class StoreWriter {
  readonly #clock: Clock;
  readonly #link: WriterLink;
  readonly #pending: Pending[] = [];
  /** Requests that have not been sent yet. A microtask sends them as one message. */
  #outbox: Request[] = [];
  /** The total size of the pending requests. */
  #pendingBytes = 0;
  #isOverdueTimerSet = false;
  #closing = false;
  /** Once the loop has ended: the error message for all further requests. */
  #stopMessage: string | undefined;

  constructor(clock: Clock, connect: (writer: StoreWriter) => WriterLink) {
    this.#clock = clock;
    this.#link = connect(this);
  }

  /** @throws StoreBusyError (`STORE_BUSY`) when too many requests are waiting. */
  async request<Op extends Request["op"]>(
    request: Extract<Request, { op: Op }>,
  ): Promise<Results[Op]> {
    if (this.#stopMessage !== undefined) throw new StoreUnavailableError(this.#stopMessage, "no");
    const bytes = requestBytes(request);
    const full = this.#pendingBytes + bytes > PENDING_BYTES_MAX && this.#pending.length > 0;
    if (full || this.#pending.length >= PENDING_REQUESTS_MAX) {
      throw new StoreBusyError(
        `${this.#pending.length} requests are already waiting to be written. Try again later.`,
      );
    }
    const answered = Promise.withResolvers<Results[keyof Results]>();
    const since = this.#clock.monotonic();
    this.#pendingBytes += bytes;
    if (this.#pending.push({ answered, since, bytes, overdue: false }) === 1) this.#link.hold(true);
    this.#watchOverdue();
    if (this.#outbox.push(request) === 1) queueMicrotask(() => this.#flush());
    // The loop answers each operation with the matching result type.
    return (await answered.promise) as Results[Op];
  }

  /** Takes the answers to the oldest requests. */
  settle(answers: readonly Answer[]): void {
    if (answers.length === 0) return;
    for (const [index, pending] of this.#pending.splice(0, answers.length).entries()) {
      const answer = answers[index];
      this.#pendingBytes -= pending.bytes;
      if (answer === undefined || pending.overdue) continue;
      if (answer.ok) pending.answered.resolve(answer.result);
      else pending.answered.reject(toError(answer.failure));
    }
    // While closing, the process must stay alive until the thread has ended.
    if (this.#pending.length === 0 && !this.#closing) this.#link.hold(false);
  }

  /** Called when the loop ended without answering. */
  lose(reason: string): void {
    if (this.#stopMessage !== undefined) return;
    this.#stopMessage = `The embedded store's writer stopped: ${reason}. Reopen the store.`;
    this.#pendingBytes = 0;
    for (const pending of this.#pending.splice(0)) {
      if (!pending.overdue)
        pending.answered.reject(new StoreUnavailableError(this.#stopMessage, "unknown"));
    }
  }

  async close(): Promise<void> {
    this.#closing = true;
    this.#flush();
    await this.#link.close();
    this.lose("the store was closed");
  }

  #flush(): void {
    if (this.#outbox.length === 0) return;
    const requests = this.#outbox;
    this.#outbox = [];
    if (this.#stopMessage === undefined) this.#link.send(requests);
  }

  /** While requests are pending, periodically rejects those that have waited too long. */
  #watchOverdue(): void {
    if (this.#isOverdueTimerSet) return;
    this.#isOverdueTimerSet = true;
    this.#clock.after(OVERDUE_CHECK_MS, () => {
      this.#isOverdueTimerSet = false;
      const limit = this.#clock.monotonic() - ANSWER_MS_MAX;
      for (const pending of this.#pending) {
        if (pending.since > limit) break;
        if (pending.overdue) continue;
        pending.overdue = true;
        pending.answered.reject(overdueError());
      }
      if (this.#pending.length > 0) this.#watchOverdue();
    });
  }
}

function overdueError(): StoreUnavailableError {
  return new StoreUnavailableError(
    `The embedded store did not finish a write within ${ANSWER_MS_MAX} ms. Check for a stalled ` +
      "disk, or another process that was suspended during a write.",
    "unknown",
  );
}
