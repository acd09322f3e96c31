/**
 * The worker's side of a *recorded* call: one for which the agent writes a record (an `Acceptance`)
 * to the store before the method begins.
 *
 * Normally the worker *offers* the call on a gRPC stream and gets the result on that stream. If the
 * stream fails, the worker reads the record. No record means that the call was not accepted, so the
 * task can try again. If there is one, the worker *follows* the call: it alternately rereads the
 * record and reconnects to the agent, until either gives an outcome. An unreachable node keeps the
 * task until the agent process that accepted it is known to have ended.
 *
 * A method may announce that it ends its agent, as by a reboot. The worker then frees the task's
 * slot while it waits.
 */
import { untilOver, within } from "../../base/async/within.ts";
import { untilAnswered } from "../../coordination/until-answered.ts";
import type { AgentCalls } from "../../task/define/task-kind.ts";
import { AttemptStaleError } from "../../task/failure.ts";
import {
  type Acceptance,
  type CallLoss,
  callDigest,
  decides,
  judgeCall,
  type MethodEnd,
  readAcceptance,
} from "../../task/nodes/acceptances.ts";
import { isLeftToNext, type LinkEnd, link, lossOf } from "./agent-link.ts";
import { LOG_END_MISSING, relayLog } from "./call-log.ts";
import type { CallOptions } from "./call-options.ts";
import { isBegun } from "./call-state.ts";
import { causedByExit, errorOf } from "./failure-message.ts";
import type { KnownAgent } from "./known-agent.ts";
import { deadlineOfCall } from "./restarts.ts";
import { AgentGoneError, AgentNotBackError, NotAccepted } from "./rpc-errors.ts";
import { whereabouts } from "./whereabouts.ts";

/** How often the record is read while the agent does not answer. */
const POLL_MS = 1_000;
/** How long an attempt that must stop tries to tell its agent. */
const NOTIFY_MS = 60_000;

/** Whether a record decides this call, so that it must be followed and not offered again. */
export function isRecordOf(
  { method, input, repeat, context }: CallOptions,
  { record }: Acceptance,
): boolean {
  const { edition = "", outcomes = 0 } = context;
  return decides(record, { edition, outcomes, call: callDigest(method, input, repeat) });
}

/**
 * Makes a new call, and resolves to its result. `seen` is the revision of an earlier call's record
 * at this agent, or 0. Throws like `callAgent`.
 */
export function offerRecorded(
  options: CallOptions,
  agent: KnownAgent,
  seen: number,
): Promise<unknown> {
  const call = new RecordedCall(options, agent.name);
  return call.run(() => call.offer(agent, seen));
}

/** Resolves to the result of a call that an agent has accepted before. Throws like `callAgent`. */
export function followRecorded(options: CallOptions, accepted: Acceptance): Promise<unknown> {
  const call = new RecordedCall({ ...options, isRecorded: true }, accepted.agent);
  return call.run(() => call.follow(accepted));
}

/** What the end of a stream suggests has happened to the call. The record takes precedence. */
interface Hint {
  /** The agent seems to be gone or restarted. */
  readonly loss?: CallLoss;
  /** The agent has told the method to stop. */
  readonly stop?: Error;
}

class RecordedCall {
  readonly #options: CallOptions;
  /** The worker's bookkeeping of this attempt's calls; `note` tells it the state of this one. */
  readonly #calls: AgentCalls;
  readonly #agent: string;
  #attachedAt = Number.NEGATIVE_INFINITY;
  /** Whether a stream was attached to the running method, and so has delivered its log. */
  #hasListened = false;
  /** Takes the worker's slot back. It is set while the slot is freed for an announced reboot. */
  #retakeSlot: (() => Promise<void>) | undefined;

  constructor(options: CallOptions, agent: string) {
    this.#options = options;
    this.#calls = options.context.calls as AgentCalls;
    this.#agent = agent;
  }

  /** Calls `end`. Afterwards takes the worker's slot again, if that was freed during a reboot. */
  async run(end: () => Promise<unknown>): Promise<unknown> {
    try {
      return await end();
    } finally {
      if (this.#retakeSlot) await this.#retakeSlot();
    }
  }

  #read(): Promise<Acceptance | undefined> {
    const { id, store } = this.#options.context;
    return this.#withRetry(() => readAcceptance(store, { agent: this.#agent, id }));
  }

  /** Sends the call. If the stream gives no outcome, the record decides whether it was accepted. */
  async offer(agent: KnownAgent, seen: number): Promise<unknown> {
    this.#calls.note(this.#agent, { is: "offered", seen });
    const end = await this.#link(agent, this.#calls.begun + 1);
    if (end.kind === "result") return end.output;
    if (end.kind === "failure") throw end.error;
    if (end.kind === "status" && !isBegun(end.state)) throw new NotAccepted(end.error);
    if (isLeftToNext(this.#options.context.signal)) throw end.error;
    const read = await this.#read();
    const isOwnRecord = read !== undefined && isRecordOf(this.#options, read);
    if (isOwnRecord || isBegun(end.state)) {
      const found = isOwnRecord ? read : await this.#readAgain();
      return this.follow(found, found.record.end ? {} : await this.#hintAfter(agent, end));
    }
    // No record, so the call was not accepted. If the read was stale and a record does exist, the
    // commit of the attempt's outcome fails, because it is conditional on that record.
    if (agent.trust !== "lost") agent.trust = "suspect";
    throw new NotAccepted(end.error);
  }

  /** Polls the record and reconnects to the agent until the call has an outcome. */
  async follow(first: Acceptance, before: Hint = {}): Promise<unknown> {
    const { directory, context } = this.#options;
    const { clock } = directory.runtime;
    const { signal, store } = context;
    let giveUpAt = Number.POSITIVE_INFINITY;
    this.#calls.accepted(this.#agent, first.record.begun);
    for (let [found, hint] = [first, before]; ; found = await this.#readAgain()) {
      const { end } = found.record;
      if (end) return this.#resultOf(found, await this.#calls.decodeEnd(this.#agent, end));
      this.#calls.note(this.#agent, { is: "open" });
      if (signal.aborted) giveUpAt = Math.min(giveUpAt, clock.monotonic() + NOTIFY_MS);
      if (isLeftToNext(signal) || clock.monotonic() > giveUpAt) throw signal.reason;
      // `judgeCall` ends the record if the agent is known to be lost; the next pass reads that end.
      const judged = await this.#withRetry(() => judgeCall(store, found, hint.loss, clock.now()));
      if (judged === "ended") continue;
      if (judged === "ends agent") {
        this.#retakeSlot ??= this.#calls.rest();
        signal.throwIfAborted();
      } else if (hint.stop) {
        this.#calls.note(this.#agent, { is: "stopped" });
        throw hint.stop;
      }
      const next = await this.#attach(found);
      if ("output" in next) return next.output;
      hint = next;
    }
  }

  /** Connects to the agent process that accepted the call, unless it has exited as announced. */
  async #attach({ record }: Acceptance): Promise<Hint | { readonly output: unknown }> {
    const { directory, context, tls } = this.#options;
    const { clock } = directory.runtime;
    const ms = this.#attachedAt + POLL_MS - clock.monotonic();
    const signals = context.signal.aborted ? [] : [context.signal];
    const bounds = { ms, clock, signals };
    if (ms > 0) await (this.#retakeSlot ? within(directory.changed, bounds) : untilOver(bounds));
    this.#attachedAt = clock.monotonic();
    await directory.listed().catch(() => {});
    const agent = directory.lifeOf(this.#agent, { ...record, tls: tls !== undefined });
    try {
      if (!agent || isLeftToNext(context.signal) || (this.#retakeSlot && !agent.open)) return {};
      const end = await this.#link(agent, record.begun);
      if (end.kind === "failure") throw end.error;
      return end.kind === "result" ? end : await this.#hintAfter(agent, end);
    } finally {
      agent?.end();
    }
  }

  /**
   * Opens one stream. `begun` is how often a method will have begun for the task, including now.
   */
  async #link(agent: KnownAgent, begun: number): Promise<LinkEnd> {
    const end = await link(this.#options, agent, {
      begun: () => {
        this.#hasListened = true;
        this.#calls.note(this.#agent, { is: "open" });
        this.#calls.accepted(this.#agent, begun);
      },
      endsAgent: () => {
        // If this fails, the time starts when the call is judged.
        deadlineOfCall(this.#options, this.#agent).catch(() => {});
        this.#retakeSlot ??= this.#calls.rest();
      },
    });
    if (end.kind === "result" || end.kind === "failure") {
      this.#calls.note(this.#agent, { is: "returned" });
    }
    if (end.kind === "status" && end.error instanceof AttemptStaleError) throw end.error;
    return end;
  }

  /**
   * Interprets a stream that ended without an outcome, and asks the agent if the connection broke.
   */
  async #hintAfter(agent: KnownAgent, end: LinkEnd & { kind: "status" | "broken" }): Promise<Hint> {
    const { signal } = this.#options.context;
    const { code } = end.error as { code?: string };
    const endsAgent = end.state === "rebooting";
    if (end.kind === "status") {
      if (code === "AGENT_RESTARTED") return { loss: code };
      if (endsAgent || (code !== "AGENT_GONE" && code !== "AGENT_BUSY")) return {};
      // If the agent still had the call, it would have attached it to this stream.
      return isBegun(end.state) ? { stop: end.error } : { loss: "AGENT_GONE" };
    }
    if (isLeftToNext(signal) || this.#retakeSlot) return {};
    const until = signal.aborted ? new AbortController().signal : signal;
    const found = end.found ?? (await whereabouts(this.#options, agent, until, false));
    // The store tells us whether another process has taken over the agent's name.
    if (found === "restarted" && !agent.replaced) return { loss: "AGENT_RESTARTED" };
    return found === "gone" && !endsAgent ? { loss: "AGENT_GONE" } : {};
  }

  /** Returns the result that the record holds, or throws the error that its `end` stands for. */
  #resultOf({ record }: Acceptance, end: MethodEnd): unknown {
    // A copy of the store has no addresses.
    const text = `agent ${this.#agent}${record.address ? ` at ${record.address}` : ""}`;
    const { context } = this.#options;
    const isUsed = end.is === "result" || end.is === "failure";
    this.#calls.note(this.#agent, { is: isUsed ? "returned" : end.is });
    if (end.is === "stopped" && end.notBegun && this.#calls.withdrawn()) {
      throw new NotAccepted(new AgentGoneError(`The ${text} stopped before the method began.`));
    }
    if (end.log) relayLog(context, end.log);
    else if (!this.#hasListened) context.log(LOG_END_MISSING);
    if (end.is === "result") return end.result;
    if (end.is === "failure") throw errorOf(end.failure);
    if (end.is === "stopped") {
      throw causedByExit(new AgentGoneError(`The ${text} stopped the method.`, true), end.failure);
    }
    if (end.code !== "AGENT_NOT_BACK") {
      throw lossOf({ text }, end.code === "AGENT_RESTARTED" ? "restarted" : "gone");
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

  #withRetry<T>(act: () => Promise<T>): Promise<T> {
    return untilAnswered(act, this.#options.directory.runtime, this.#options.context.signal);
  }
}
