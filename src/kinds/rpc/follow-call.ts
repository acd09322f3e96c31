/**
 * The worker's side of a recorded call: one for which the agent writes a record (an `Acceptance`)
 * to the store before the method begins.
 *
 * Normally the worker sends the call on a gRPC stream and gets the result there (`offer`). If the
 * stream fails, the worker reads the record. No record means that the call was not accepted, so the
 * task can try again. If there is one, the worker alternately rereads it and reconnects to the
 * agent, until either gives an outcome (`follow`). An unreachable node keeps the task until the
 * agent process that accepted it is known to have ended.
 */
import { untilOver, within } from "../../base/async/within.ts";
import { untilAnswered } from "../../coordination/until-answered.ts";
import type { AgentCalls } from "../../task/define/task-kind.ts";
import { AttemptStaleError } from "../../task/failure.ts";
import {
  type Acceptance,
  type CallLoss,
  callDigest,
  judgeCall,
  type MethodEnd,
  readAcceptance,
  settlesAttempt,
} from "../../task/nodes/acceptances.ts";
import { askAgentStatus } from "./agent-status.ts";
import { isWorkerLeaving, lossError, runStream, type StreamEnd } from "./agent-stream.ts";
import { LOG_END_MISSING, relayLog } from "./call-log.ts";
import type { CallOptions } from "./call-options.ts";
import { type CallState, isBegun } from "./call-state.ts";
import { causedByExit, errorOf } from "./failure-message.ts";
import type { KnownAgent } from "./known-agent.ts";
import { startRestartCountdown } from "./restarts.ts";
import { AgentGoneError, AgentNotBackError, NotAccepted } from "./rpc-errors.ts";

/** How often the record is read while the agent does not answer. */
const POLL_MS = 1_000;
/** How long an attempt that must stop tries to tell its agent. */
const NOTIFY_MS = 60_000;

/** Whether the record is that of this call, which must then be followed and not sent again. */
export function isRecordOf(
  { method, input, repeat, context }: CallOptions,
  { record }: Acceptance,
): boolean {
  const { edition = "", outcomes = 0 } = context;
  return settlesAttempt(record, { edition, outcomes, call: callDigest(method, input, repeat) });
}

/** Makes a new call. The arguments, the result and the errors are those of `callAgent`. */
export function offerRecorded(
  options: CallOptions,
  agent: KnownAgent,
  recordRevision: number,
): Promise<unknown> {
  const call = new RecordedCall(options, agent.name);
  return call.offer(agent, recordRevision).finally(() => call.retakeSlot?.());
}

/** Resolves to the result of a call that an agent has accepted before. Throws like `callAgent`. */
export function followRecorded(options: CallOptions, accepted: Acceptance): Promise<unknown> {
  const call = new RecordedCall({ ...options, isRecorded: true }, accepted.agent);
  return call.follow(accepted).finally(() => call.retakeSlot?.());
}

type FailedStream = StreamEnd & { kind: "status" | "broken" };

/** What the end of a stream suggests has happened to the call. The record takes precedence. */
interface Hint {
  /** The agent seems to be gone or restarted. */
  readonly loss?: CallLoss;
  /** The agent has told the method to stop. */
  readonly stopError?: Error;
}

class RecordedCall {
  /** Set once the task's slot is freed for an announced reboot. It takes the slot back. */
  retakeSlot: (() => Promise<void>) | undefined;
  readonly #options: CallOptions;
  /** The worker's bookkeeping of this attempt's calls; `note` tells it the state of this one. */
  readonly #calls: AgentCalls;
  readonly #agent: string;
  #reconnectedAt = Number.NEGATIVE_INFINITY;
  /** True once a stream has been attached to the running method. */
  #hasReceivedLog = false;

  constructor(options: CallOptions, agent: string) {
    this.#options = options;
    this.#calls = options.context.calls as AgentCalls;
    this.#agent = agent;
  }

  /** Sends the call. If the stream gives no outcome, the record decides whether it was accepted. */
  async offer(agent: KnownAgent, recordRevision: number): Promise<unknown> {
    this.#calls.note(this.#agent, { is: "offered", seen: recordRevision });
    const end = await this.#runStream(agent, this.#calls.begun + 1);
    if (end.kind === "result") return end.output;
    if (end.kind === "failure") throw end.error;
    if (end.kind === "status" && !isBegun(end.state)) throw new NotAccepted(end.error);
    if (isWorkerLeaving(this.#options.context.signal)) throw end.error;
    const stored = await this.#read();
    const isOwnRecord = stored !== undefined && isRecordOf(this.#options, stored);
    if (isOwnRecord || isBegun(end.state)) {
      const accepted = isOwnRecord ? stored : await this.#readAgain();
      return this.follow(accepted, accepted.record.end ? {} : await this.#hintAfter(agent, end));
    }
    // No record, so the call was not accepted. If the read was stale and a record does exist, the
    // commit of the attempt's outcome fails, because it is conditional on that record.
    agent.noteUnresponsive();
    throw new NotAccepted(end.error);
  }

  /** Polls the record and reconnects to the agent until the call has an outcome. */
  async follow(accepted: Acceptance, hint: Hint = {}): Promise<unknown> {
    const { directory, context } = this.#options;
    const { clock } = directory.runtime;
    const { signal, store } = context;
    let giveUpAt = Number.POSITIVE_INFINITY;
    this.#calls.noteAccepted(this.#agent, accepted.record.begun);
    for (; ; accepted = await this.#readAgain()) {
      const { end: outcome } = accepted.record;
      if (outcome)
        return this.#resultOf(accepted, await this.#calls.decodeEnd(this.#agent, outcome));
      this.#calls.note(this.#agent, { is: "open" });
      if (signal.aborted) giveUpAt = Math.min(giveUpAt, clock.monotonic() + NOTIFY_MS);
      if (isWorkerLeaving(signal) || clock.monotonic() > giveUpAt) throw signal.reason;
      // If the agent is lost or restarted, `judgeCall` stores an outcome for the next pass.
      const verdict = await this.#withRetry(() =>
        judgeCall(store, accepted, hint.loss, clock.now()),
      );
      if (verdict === "ended") continue;
      if (verdict === "ends agent") {
        this.#freeSlotForReboot();
        signal.throwIfAborted();
      } else if (hint.stopError) {
        this.#calls.note(this.#agent, { is: "stopped" });
        throw hint.stopError;
      }
      const next = await this.#reconnect(accepted);
      if ("output" in next) return next.output;
      hint = next;
    }
  }

  get #isRebooting(): boolean {
    return this.retakeSlot !== undefined;
  }

  #freeSlotForReboot(): void {
    this.retakeSlot ??= this.#calls.freeSlot();
  }

  /** Connects to the agent process that accepted the call, unless it has exited as announced. */
  async #reconnect({ record }: Acceptance): Promise<Hint | { readonly output: unknown }> {
    const { directory, context, tls } = this.#options;
    const { clock } = directory.runtime;
    const ms = this.#reconnectedAt + POLL_MS - clock.monotonic();
    const bounds = { ms, clock, signals: context.signal.aborted ? [] : [context.signal] };
    // During a reboot, the agent's return ends the pause early.
    if (ms > 0) await (this.#isRebooting ? within(directory.changed, bounds) : untilOver(bounds));
    this.#reconnectedAt = clock.monotonic();
    await directory.untilListed().catch(() => {});
    const agent = directory.beginCallAt(this.#agent, { ...record, tls: tls !== undefined });
    if (!agent) return {};
    try {
      if (isWorkerLeaving(context.signal) || (this.#isRebooting && !agent.isCallable)) return {};
      const end = await this.#runStream(agent, record.begun);
      if (end.kind === "failure") throw end.error;
      return end.kind === "result" ? end : await this.#hintAfter(agent, end);
    } finally {
      agent.endCall();
    }
  }

  /** `callNumber` is how often a method will have begun for the task, including now. */
  async #runStream(agent: KnownAgent, callNumber: number): Promise<StreamEnd> {
    const end = await runStream(this.#options, agent, {
      onBegin: () => {
        this.#hasReceivedLog = true;
        this.#calls.note(this.#agent, { is: "open" });
        this.#calls.noteAccepted(this.#agent, callNumber);
      },
      onReboot: () => {
        // If this fails, `judgeCall` starts the countdown.
        startRestartCountdown(this.#options, this.#agent).catch(() => {});
        this.#freeSlotForReboot();
      },
    });
    const hasOutcome = end.kind === "result" || end.kind === "failure";
    if (hasOutcome) this.#calls.note(this.#agent, { is: "returned" });
    if (end.kind === "status" && end.error instanceof AttemptStaleError) throw end.error;
    return end;
  }

  /** Interprets a stream that ended without an outcome. After a break, it asks the agent. */
  async #hintAfter(agent: KnownAgent, end: FailedStream): Promise<Hint> {
    if (end.kind === "status") return hintOfStatus(end.error, end.state);
    const { signal } = this.#options.context;
    if (isWorkerLeaving(signal) || this.#isRebooting) return {};
    // An aborted attempt still asks, because it waits for the method's end.
    const until = signal.aborted ? new AbortController().signal : signal;
    const status = end.agentStatus ?? (await askAgentStatus(this.#options, agent, until, false));
    // If another process has registered the agent's name, `judgeCall` sees that in the store.
    if (status === "restarted" && !agent.isReplaced) return { loss: "AGENT_RESTARTED" };
    return status === "gone" && end.state !== "rebooting" ? { loss: "AGENT_GONE" } : {};
  }

  /** Returns the result that the record holds, or throws the error that its outcome stands for. */
  #resultOf({ record }: Acceptance, end: MethodEnd): unknown {
    // In a copy of the store, records have no address.
    const text = `agent ${this.#agent}${record.address ? ` at ${record.address}` : ""}`;
    const { context } = this.#options;
    const hasReturned = end.is === "result" || end.is === "failure";
    this.#calls.note(this.#agent, { is: hasReturned ? "returned" : end.is });
    if (end.is === "stopped" && end.notBegun && this.#calls.withdrawAcceptance()) {
      throw new NotAccepted(new AgentGoneError(`The ${text} stopped before the method began.`));
    }
    if (end.log) relayLog(context, end.log);
    else if (!this.#hasReceivedLog) context.log(LOG_END_MISSING);
    if (end.is === "result") return end.result;
    if (end.is === "failure") throw errorOf(end.failure);
    if (end.is === "stopped") {
      throw causedByExit(new AgentGoneError(`The ${text} stopped the method.`, true), end.failure);
    }
    if (end.code !== "AGENT_NOT_BACK") {
      throw lossError(text, end.code === "AGENT_RESTARTED" ? "restarted" : "gone");
    }
    if (end.forgotten) {
      throw new AgentNotBackError(`Node ${this.#agent} was forgotten while it had the task.`);
    }
    this.#calls.note(this.#agent, { is: "down" });
    throw new AgentNotBackError(
      `The task shut down agent ${this.#agent}, which did not come back in time.`,
    );
  }

  /** Reads a record that is known to have existed. Only the end of the attempt deletes it. */
  async #readAgain(): Promise<Acceptance> {
    const { directory, context } = this.#options;
    for (let tries = 0; tries < 3; tries += 1) {
      const found = await this.#read();
      if (found && isRecordOf(this.#options, found)) return found;
      await untilOver({ ms: POLL_MS, clock: directory.runtime.clock, signals: [context.signal] });
    }
    throw new AgentGoneError(`The store has no record of the call at agent ${this.#agent}.`);
  }

  #read(): Promise<Acceptance | undefined> {
    const { id, store } = this.#options.context;
    return this.#withRetry(() => readAcceptance(store, { agent: this.#agent, id }));
  }

  #withRetry<T>(act: () => Promise<T>): Promise<T> {
    return untilAnswered(act, this.#options.directory.runtime, this.#options.context.signal);
  }
}

/** Interprets the error with which the agent itself has ended a stream in this state. */
function hintOfStatus(error: Error, state: CallState): Hint {
  const { code } = error as { code?: string };
  if (code === "AGENT_RESTARTED") return { loss: code };
  if (state === "rebooting" || (code !== "AGENT_GONE" && code !== "AGENT_BUSY")) return {};
  // If the agent still had the call, it would have attached it to this stream.
  return isBegun(state) ? { stopError: error } : { loss: "AGENT_GONE" };
}
