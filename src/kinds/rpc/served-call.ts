/**
 * One call at an agent: runs its method, and keeps the outcome for a worker that asks again.
 *
 * Its caller is one attempt at a task. When the connection breaks because the caller is gone,
 * either the handler is told to stop immediately, or the call is kept, which happens if the task's
 * next attempt will come here. A kept call continues without a caller until that attempt takes it
 * over. It is told to stop if none has come within {@link KeepOptions.graceMs}, or as soon as the
 * store says that the task is over. The grace period restarts whenever the store cannot confirm a
 * new caller.
 */

import { untilOver } from "../../base/async/within.ts";
import { checkGetters } from "../../base/events/lost-getters.ts";
import { outside } from "../../base/events/outside.ts";
import { nextTurn } from "../../base/time/clock.ts";
import { requireKnownKeys } from "../../base/values/options.ts";
import { copyResult, MESSAGE_PAYLOAD_BYTES_MAX } from "../../base/values/payload.ts";
import { requireLogText } from "../../task/attempts/log.ts";
import { clampPercent, detailOf, percentIn } from "../../task/define/task-kind.ts";
import { FinalError, failureOf, type TaskFailure } from "../../task/failure.ts";
import { callDigest, type MethodEnd } from "../../task/nodes/acceptances.ts";
import { exitIn } from "../../task/stopped-program.ts";
import { AgentEnd, type AgentEndDeps } from "./agent-end.ts";
import type { AgentCall, AgentMethod } from "./agent-method.ts";
import { CallLog } from "./call-log.ts";
import { type CallChange, type CallState, isBegun, nextState, reportOf } from "./call-state.ts";
import { failureMessage } from "./failure-message.ts";
import { type CallStream, Outbox, type Refusal } from "./outbox.ts";
import { type CallRequest, decodeValue, encodeValue } from "./protocol.ts";
import { busy, GONE, STALE } from "./refusals.ts";
import { CallAbortedError, type CallAbortReason, RpcUnavailableError } from "./rpc-errors.ts";
import type { WantedCall } from "./task-wanted.ts";

/** How often the store is asked about the task of a call without a caller. */
const POLL_MS = 2_000;
const ID_BYTES = 6;

/** The end of a call that was refused after all, although its record may have been written. */
export const NOT_BEGUN: MethodEnd = { is: "stopped", notBegun: true };

/** What happens to calls without a caller. */
export interface KeepOptions extends AgentEndDeps {
  /** How long they continue; 0: not at all. */
  readonly graceMs: number;
  /** Whether the task still needs an attempt, as far as is known. */
  readonly isWanted: (call: WantedCall) => Promise<boolean>;
}

/** A call that this agent has taken on. */
export class ServedCall {
  /** Its task has `whileDrained`. */
  isExempt = false;
  /** The store has lost writes since its caller came, and may not know of its attempt. */
  predatesLoss = false;
  readonly #deps: KeepOptions;
  readonly #onAnnounce: (call: ServedCall) => string | undefined;
  #request: CallRequest;
  #state: CallState = "offered";
  readonly #log: CallLog;
  readonly #outbox: Outbox;
  readonly #abort = new AbortController();
  /** Ends the wait for another caller. */
  #callerWait: AbortController | undefined;
  /** Set while it is rebooting. */
  #agentEnd: AgentEnd | undefined;
  /** When the wait for another caller is over, by the monotonic clock. */
  #waitsUntil = 0;
  #digest: string | undefined;

  /** `onAnnounce` is called when its method announces the agent's end, and may return a warning. */
  constructor(
    stream: CallStream,
    options: KeepOptions,
    onAnnounce: (call: ServedCall) => string | undefined,
  ) {
    this.#deps = options;
    this.#onAnnounce = onAnnounce;
    this.#request = stream.request;
    this.#log = new CallLog(options.random.hex(ID_BYTES));
    this.#outbox = new Outbox(this.#log);
    this.#listen(stream);
  }

  get state(): CallState {
    return this.#state;
  }

  /** Changes the state, and reports it to the caller. Returns false if that is too late. */
  change(change: CallChange): boolean {
    const before = this.#state;
    this.#state = nextState(before, change);
    if (this.#state === before) return false;
    if (this.#state !== "ended") this.#outbox.accept(reportOf(this.#state));
    return true;
  }

  /** The request of the newest attempt; after the end of a kept call, without its input. */
  get request(): CallRequest {
    return this.#request;
  }

  /** Tells it apart from other calls of its task. */
  get digest(): string {
    this.#digest ??= digestOf(this.#request);
    return this.#digest;
  }

  /** The result or failure of its method, as its record would have it. */
  get end(): MethodEnd | undefined {
    const { last } = this.#outbox;
    if (last?.event === "result") {
      return this.#withLog({ is: "result", result: decodeValue(last.result.output) });
    }
    if (last?.event !== "failure") return undefined;
    return this.#withLog({ is: "failure", failure: last.failure as TaskFailure });
  }

  /** Aborts when the call must stop. */
  get signal(): AbortSignal {
    return this.#abort.signal;
  }

  /** Approximate size of what it keeps after its end; `undefined` if it has no outcome. */
  get bytes(): number | undefined {
    if (this.#outbox.last === undefined) return undefined;
    return this.#outbox.bytes + JSON.stringify(this.#request.headers).length;
  }

  /** Whether the call continues when its caller is gone. */
  get isKept(): boolean {
    return this.#request.keep === true && this.#deps.graceMs > 0;
  }

  /** Whether its acceptance and its end are recorded in the store. */
  get isRecorded(): boolean {
    return Boolean(this.#request.worker);
  }

  /** Whether it is too late for its method to begin. */
  get hasExpired(): boolean {
    const { expiresAt } = this.#request;
    return Boolean(expiresAt) && this.#deps.clock.now() >= Number(expiresAt);
  }

  /** Whether a caller was sent the end of the method. */
  get isSent(): boolean {
    return this.#outbox.sent;
  }

  /** Whether a request comes from the attempt that has this call. */
  isOfCaller({ worker, fence }: Pick<CallRequest, "worker" | "fence">): boolean {
    const own = this.#request;
    return fence === own.fence && (!worker || !own.worker || worker === own.worker);
  }

  /** Whether this call, running or finished, does what another one asks for. */
  isFor(request: CallRequest): boolean {
    const { method, input, outcomes = 0 } = this.#request;
    if (this.#state === "refused") return false;
    const hasEnded = this.#state === "ended";
    // The attempt of a recorded call follows it to its end, even if it was told to stop.
    const isFollowed = this.isRecorded && !hasEnded && outcomes === request.outcomes;
    if (!isFollowed && (!this.isKept || request.keep !== true || this.signal.aborted)) return false;
    if (request.method !== method || !this.#isOfEdition(request)) return false;
    if (request.repeat !== this.#request.repeat) return false;
    if (hasEnded ? digestOf(request) !== this.digest : !request.input.equals(input)) return false;
    const { last, sent } = this.#outbox;
    // If an outcome was recorded since, a caller may have acted on this result already.
    if (!last || this.isOfCaller(request) || this.#request.outcomes === request.outcomes) {
      return true;
    }
    if (this.predatesLoss && (request.outcomes ?? 0) < outcomes) return true;
    return last.event === "result" && !sent;
  }

  /**
   * Whether a request is of the same run of the task: its `edition` is its creation time and its
   * counts of restarts. A task that was lost and created again has a new time, but its old key.
   */
  #isOfEdition({ edition, idempotencyKey }: CallRequest): boolean {
    const own = this.#request;
    if (edition === own.edition) return true;
    if (!this.predatesLoss || !idempotencyKey || idempotencyKey !== own.idempotencyKey)
      return false;
    return withoutTime(edition) === withoutTime(own.edition);
  }

  /** Gives the call to another attempt, or to the same one on another connection. */
  takeOver(stream: CallStream): void {
    // A caller that has seen the record sends no expiry, but the method may not have begun yet.
    const { input, expiresAt = 0 } = this.#request;
    this.predatesLoss &&= this.isOfCaller(stream.request);
    this.#request = { ...stream.request, input, expiresAt };
    this.#callerWait?.abort();
    this.#outbox.dismiss(STALE);
    this.#listen(stream);
  }

  /** Restarts the grace period in which it continues without a caller. */
  prolong(): void {
    this.#waitsUntil = this.#deps.clock.monotonic() + this.#deps.graceMs;
  }

  /** Records again that its method ends the agent, if it does. Throws what the store throws. */
  async renewPromise(): Promise<void> {
    if (this.#state === "rebooting") await this.#agentEnd?.renew();
  }

  /** Tells the handler to stop; only the first reason counts. */
  abort(reason: CallAbortReason): void {
    this.#abort.abort(new CallAbortedError(reason));
    this.#callerWait?.abort();
  }

  /** Aborts for a newer attempt. A caller that has stopped the method still learns its end. */
  supersede(): void {
    const { reason } = (this.signal.reason ?? {}) as Partial<CallAbortedError>;
    const isAwaited = reason === "timeout" || reason === "cancelled";
    if (!isAwaited || !this.isRecorded || this.#state !== "begun") this.refuse(STALE);
    this.abort("superseded");
  }

  /** Ends the caller's stream. A method that runs goes on; any other will not begin. */
  refuse(refusal: Refusal): void {
    if (!isBegun(this.#state)) this.change("refuse");
    this.#outbox.refuse(refusal, this.#state === "refused");
    if (this.#state === "refused") this.#callerWait?.abort();
  }

  /** Why the method of a call that was told to stop will not begin; `undefined` for other calls. */
  get abortRefusal(): Refusal | undefined {
    const error = this.signal.reason as CallAbortedError | undefined;
    return error && (STOPS[error.reason] ?? busy(error.message));
  }

  /**
   * Runs the method, unless the call was refused, and tells the caller its outcome. Resolves to
   * what its record is to say; to `undefined` if it ends the agent. Never rejects.
   */
  async run(method: AgentMethod): Promise<MethodEnd | undefined> {
    // The agent may have begun to stop while it waited for the call's record.
    const stop = this.signal.aborted && STOPS[(this.signal.reason as CallAbortedError).reason];
    if (stop) this.refuse(stop);
    if (!this.change("begin")) return NOT_BEGUN;
    // The message must be out before a method blocks the event loop.
    await nextTurn(this.#deps.clock);
    const end = await this.#call(method);
    if (!end) this.refuse(GONE);
    this.change("end");
    this.#callerWait?.abort();
    // An ended call only has to recognize its input, which may be large.
    if (this.isKept) {
      this.#digest = this.digest;
      this.#request = { ...this.#request, input: encodeValue(undefined) };
    }
    return end && this.#withLog(end);
  }

  #withLog(end: MethodEnd): MethodEnd {
    // Beside a result of the largest size, the lines would not fit into a commit.
    const fits = this.#outbox.bytes <= MESSAGE_PAYLOAD_BYTES_MAX;
    return { ...end, log: this.#log.from(fits ? 0 : this.#log.count) };
  }

  async #call(method: AgentMethod): Promise<MethodEnd | undefined> {
    try {
      this.signal.throwIfAborted();
      if (this.hasExpired)
        throw new FinalError("The task expired while its call was being recorded.");
      const input = decodeValue(this.request.input);
      const returned = await outside(() => method(input, this.#context()));
      const rules = { ...RESULT_RULES, task: this.request.method };
      const result = copyResult(returned, rules, checkGetters);
      await this.#agentEnd?.follow(result, this.signal);
      if (this.#agentEnd) return undefined;
      this.#outbox.end({ event: "result", result: { output: encodeValue(result) } });
      return { is: "result", result };
    } catch (error) {
      return (await this.#agentEnd?.isUnderWay(this.signal)) ? undefined : this.#fail(error);
    }
  }

  #fail(error: unknown): MethodEnd {
    const reason = this.signal.aborted
      ? (this.signal.reason as CallAbortedError).reason
      : undefined;
    const stop =
      reason && (STOPS[reason] ?? (this.isRecorded ? RECORDED_STOPS[reason] : undefined));
    if (stop) {
      const exit = exitIn(failureOf(error));
      this.refuse({ ...stop, ...(exit && { exit }) });
      return { is: "stopped", ...(exit && { failure: exit }) };
    }
    const isAbandoned = reason === "disconnected" && this.isRecorded;
    const failure = failureMessage(isAbandoned ? withoutWorker(error) : error);
    this.#outbox.end({ event: "failure", failure });
    return { is: "failure", failure: failure as TaskFailure };
  }

  #listen(stream: CallStream): void {
    // gRPC also emits this after a regular end, where it is harmless.
    stream.on("cancelled", () => this.#disconnected(stream));
    this.#outbox.attach(stream, reportOf(this.#state));
    if (stream.cancelled) this.#disconnected(stream);
  }

  #disconnected(stream: CallStream): void {
    if (!this.#outbox.detach(stream) || this.#state === "ended") return;
    if (this.isKept) this.#awaitCaller();
    else {
      if (!this.isRecorded) this.#outbox.close();
      this.abort("disconnected");
    }
  }

  async #awaitCaller(): Promise<void> {
    const { clock, isWanted } = this.#deps;
    const caller = new AbortController();
    this.#callerWait = caller;
    const { signal } = caller;
    this.prolong();
    while (!signal.aborted) {
      const left = this.#waitsUntil - clock.monotonic();
      if (left <= 0) return this.abort("disconnected");
      await untilOver({ ms: Math.min(left, POLL_MS), clock, signals: [signal] });
      if (signal.aborted) return;
      const wanted = await isWanted(this).catch(() => true);
      if (!wanted && !signal.aborted) return this.abort("cancelled");
    }
  }

  #context(): AgentCall {
    const call = this;
    let percent = 0;
    return {
      task: this.request.task,
      idempotencyKey: this.request.idempotencyKey || this.request.task,
      method: this.request.method,
      begun: this.request.begun || this.request.attempt,
      get attempt() {
        return call.request.attempt;
      },
      get fence() {
        return call.request.fence;
      },
      get headers() {
        return call.request.headers;
      },
      signal: this.signal,
      progress: (reported, given) => {
        const detail = encodeValue(detailOf(given));
        percent = clampPercent(percentIn(reported) ?? percent);
        this.#outbox.progress(percent, detail);
      },
      log: (text) => {
        requireLogText(text);
        this.#outbox.log(text);
      },
      endsAgent: async (options = {}) => {
        requireKnownKeys("call.endsAgent", options, ["within"]);
        const end = new AgentEnd(this.#deps, this.request, options.within ?? "10m");
        await end.promise(this.signal);
        this.#agentEnd = end;
        const warning = this.change("announce") && this.#onAnnounce(this);
        if (warning) this.#outbox.log(warning);
      },
    };
  }
}

/** The reasons to stop a method after which its task waits again, and what its caller is told. */
const STOPS: Partial<Record<CallAbortReason, Refusal>> = {
  stopping: GONE,
  "agent-lease-lost": GONE,
  preempted: busy("The agent has no capacity for idle tasks."),
};

/** The same for reasons that only the next attempt learns, from the stored record. */
const RECORDED_STOPS: Partial<Record<CallAbortReason, Refusal>> = {
  shutdown: busy("The call was stopped along with its worker."),
  "lease-lost": busy("The call was stopped along with its worker."),
  superseded: STALE,
};

function withoutWorker(cause: unknown): Error {
  const text =
    "The method was aborted because no worker reattached to its call within callerGrace.";
  return new RpcUnavailableError(text, { cause });
}

function digestOf({ method, input, repeat }: CallRequest): string {
  return callDigest(method, input, repeat);
}

function withoutTime(edition = ""): string {
  return edition.slice(edition.indexOf(".") + 1);
}

const RESULT_RULES = { what: "result", bytesMax: MESSAGE_PAYLOAD_BYTES_MAX, bounded: "agents" };
