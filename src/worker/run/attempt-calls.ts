/**
 * Tracks the calls that one attempt makes to agents. The handler of an `rpcTask` reports each call
 * here, through `AgentCalls`, which documents those members. The worker uses the others when it
 * ends the attempt.
 *
 * An agent stores a record when it accepts a call (`task/nodes/acceptances.ts`), and the call may
 * outlive the attempt. A call is normally `offered` (sent), then `open` (its method runs), and then
 * `returned` (the handler has its result). It may also be `stored` (its result is only in the
 * record), `stopped` (interrupted), `lost` (the agent is gone) or `down` (it has shut its agent
 * down, which is not back). The attempt's outcome must agree with the records:
 *
 * - An offered call may be accepted at any moment, so the outcome applies only if its record is
 *   unchanged.
 * - Once a call is accepted, a worker that stops leaves the task running, for another one to
 *   continue.
 * - While a call is open or down, the attempt's permits (shares of limits) pass to the node.
 * - A record is deleted with the outcome that has used its result.
 */

import { pause } from "../../base/async/loop.ts";
import { remember } from "../../base/collections/remember.ts";
import type { PermitOwner } from "../../broker/limits/held-permits.ts";
import type { Outcome } from "../../broker/moves/attempt-outcome.ts";
import { cancelForForgottenNode } from "../../broker/nodes/forget.ts";
import { untilAnswered } from "../../coordination/until-answered.ts";
import { del, type Part } from "../../store/part.ts";
import type { PartResult, Revision, Store } from "../../store/store.ts";
import { readLogRecords } from "../../task/attempts/log.ts";
import { fieldsOfCall } from "../../task/codec/user-fields.ts";
import type { AgentCalls, CallStatus } from "../../task/define/context.ts";
import { OutcomeUnknownError } from "../../task/failure.ts";
import { acceptanceKey, callOrder } from "../../task/keys/call-keys.ts";
import { taskKey } from "../../task/keys/keyspace.ts";
import {
  type Acceptance,
  acceptanceAsRead,
  acceptanceIn,
  isUnderWay,
  readAcceptance,
} from "../../task/nodes/acceptances.ts";
import { generationOf, isFirstTry } from "../../task/records/current.ts";
import type { StateRecord } from "../../task/records/state-record.ts";
import type { StepsRun } from "../steps/steps-run.ts";
import { markBegun, type OnceRun } from "./at-most-once.ts";
import type { HandlerOutput } from "./handler-output.ts";
import { type DecodingRun, waitForKey } from "./missing-key.ts";
import type { AttemptRunDeps } from "./run-deps.ts";

/** How often the record of a call that outlives its attempt is read. */
const POLL_MS = 500;
/** Most calls whose log lines are counted: a handler may call several agents at once. */
const RELAYED_MAX = 64;
/** The most distinct calls that `count` remembers. */
const DIGESTS_MAX = 10_000;

/** The store refused an outcome, because an agent changed a call's record after it was read. */
export class RecordChanged extends Error {
  readonly found: readonly Acceptance[];

  constructor(found: readonly Acceptance[]) {
    super("The task is held by a node.");
    this.found = found;
  }
}

interface CallsRun extends OnceRun, DecodingRun, Pick<StepsRun, "slot" | "setHandlerRunning"> {
  readonly output: HandlerOutput;
  readonly isAtMostOnce: boolean;
  isAwaitingAgent: boolean;
}

/** The calls of one attempt, by agent. */
export class AttemptCalls implements AgentCalls {
  /**
   * The fields for the task's state: the last agent that accepted a call, and how often a method
   * has begun for the task. `undefined` if no agent has accepted a call of this attempt.
   */
  stateFields: Required<Pick<StateRecord, "agent" | "accepted">> | undefined;
  /** The revision of the key `forgotten/{agent}`, as {@link cancelIfForgotten} last read it. */
  forgottenSeen: Revision | undefined;
  readonly #run: CallsRun;
  readonly #deps: AttemptRunDeps;
  readonly #statusByAgent = new Map<string, CallStatus>();
  readonly #callCountByDigest = new Map<string, number>();
  /** The handler gave its slot away during a reboot, and must get one back before it returns. */
  #hasGivenUpSlot = false;
  #isOutcomeDecided = false;
  /** The attempt has made one call, and nothing else can have begun the task. */
  #isOnlyCall = false;

  constructor(run: CallsRun, deps: AttemptRunDeps) {
    this.#run = run;
    this.#deps = deps;
    // An attempt that is continued, as after its worker died, starts with the records of its calls.
    for (const each of run.attempt.accepted ?? []) {
      this.note(each.agent, { is: isUnderWay(each) ? "open" : "stored" });
    }
  }

  get worker(): string {
    return this.#run.attempt.state.worker as string;
  }

  /** The revision of the task's state. An agent accepts a call only while that is unchanged. */
  get revision(): Revision {
    const { rewriteRevision, fence } = this.#run.attempt;
    return rewriteRevision ?? fence;
  }

  get order(): string {
    return callOrder(this.#run.attempt.position);
  }

  get begun(): number {
    return this.stateFields?.accepted ?? this.#run.attempt.state.accepted ?? 0;
  }

  get refused(): number {
    return this.#run.attempt.state.refused ?? 0;
  }

  /** Whether an earlier attempt, also before a manual retry, may have begun a method. */
  get isRepeat(): boolean {
    const { state } = this.#run.attempt;
    return state.attempt > 1 || generationOf(state) > 1 || state.accepted !== undefined;
  }

  get agents(): string[] {
    return [...this.#statusByAgent.keys()];
  }

  get reserved(): string | undefined {
    return this.#run.attempt.state.reserved;
  }

  get whileDrained(): true | undefined {
    return this.#run.spec?.whileDrained ? true : undefined;
  }

  requireRepeatable(why: string, options?: ErrorOptions): void {
    const { isAtMostOnce, attempt } = this.#run;
    if (isAtMostOnce) throw new OutcomeUnknownError(attempt.ready, why, options);
  }

  /** The task has `atMostOnce`, and only an agent's record could show that it has begun before. */
  get needsRecordCheck(): boolean {
    return this.#run.isAtMostOnce && this.#isOnlyCall && !this.#run.workflow;
  }

  get hasCodec(): boolean {
    return this.#deps.coder.decodes;
  }

  /** Pauses the task and throws, because its data cannot be decoded without the key. */
  waitForKey(error: Error): never {
    return waitForKey(this.#run, this.#deps, error);
  }

  /** Decodes the stored result or error of a call. If that fails, keeps the record and pauses. */
  async decodeEnd<End extends object>(agent: string, end: End): Promise<End> {
    const call = { end: { ...end } };
    await this.#deps.coder.decodeFields(fieldsOfCall(call))?.catch((error: Error) => {
      this.note(agent, { is: "stored" });
      this.waitForKey(error);
    });
    return call.end;
  }

  /** The time by which the task must begin, if it has one and has not begun. */
  get expiresAt(): number | undefined {
    const { spec, attempt } = this.#run;
    return !this.stateFields && isFirstTry(attempt.state) ? spec?.expiresAt : undefined;
  }

  /** Whether the agent may have a record of the task, from this attempt or an earlier one. */
  mayBeAt(agent: string): boolean {
    return this.#statusByAgent.has(agent) || this.#run.attempt.ready.attempt !== undefined;
  }

  note(agent: string, status: CallStatus): void {
    const isLate = this.#isOutcomeDecided && status.is === "returned";
    this.#statusByAgent.set(agent, isLate ? { is: "stored" } : status);
  }

  /** From now on a result that arrives is unused, so its record must stay. */
  onOutcomeDecided(): void {
    this.#isOutcomeDecided = true;
  }

  /**
   * Cancels the task if it was meant for a node of this name that an operator has since given up
   * for good. Returns whether it did.
   */
  async cancelIfForgotten(agent: string): Promise<boolean> {
    const { spec, attempt } = this.#run;
    this.forgottenSeen = undefined;
    // If the spec names the agent, the command that forgets the node cancels the task itself.
    if (spec?.agent === agent) return false;
    const { store, runtime, giveUp } = this.#deps;
    const cancel = () => cancelForForgottenNode(store, runtime.clock, attempt.id, agent);
    const result = await untilAnswered(cancel, runtime, giveUp);
    if (result === "cancelled") return true;
    this.forgottenSeen = result;
    return false;
  }

  /** Registers a call by its digest, and returns how often the attempt has made it before. */
  async countCall(digest: string): Promise<number> {
    const before = this.#callCountByDigest.get(digest) ?? 0;
    remember(this.#callCountByDigest, digest, before + 1, DIGESTS_MAX);
    const isFirst = before === 0 && this.#callCountByDigest.size === 1;
    this.#isOnlyCall = isFirst && !this.#run.attempt.state.began;
    // From the second call on, an `atMostOnce` task must record that it has begun. Otherwise a
    // worker that continued the attempt would repeat the earlier calls.
    if (!isFirst) await this.beginUnrecorded();
    return before;
  }

  /** Records that an `atMostOnce` task has begun, where no agent's record will show that. */
  async beginUnrecorded(): Promise<void> {
    if (this.#run.isAtMostOnce) await markBegun(this.#run, this.#deps);
  }

  /** Called when an agent has begun a method for the task, for the `begun`th time. */
  noteAccepted(agent: string, begun: number): void {
    this.stateFields = { agent, accepted: Math.max(begun, this.begun) };
    this.#run.hasBegun = true;
    this.#run.output.progress.setAgent(agent);
  }

  /** Called when the accepted method has done nothing, so that `atMostOnce` may allow a retry. */
  noteNotStarted(): void {
    const { spec, workflow } = this.#run;
    if (!this.#isOnlyCall || !this.stateFields) return;
    this.stateFields = { ...this.stateFields, accepted: this.stateFields.accepted - 1 };
    // A task with an expiry gets no retry. Retries ignore the expiry, but `atMostOnce` promises
    // that nothing begins after it.
    if (spec && spec.expiresAt === undefined && !workflow) this.#run.hasBegun = false;
  }

  /** Called when the accepted call was refused after all. Returns false if other work has begun. */
  withdrawAcceptance(): boolean {
    if (!this.#isOnlyCall || this.#run.workflow) return false;
    this.stateFields = undefined;
    this.#run.hasBegun = false;
    return true;
  }

  async readRelayedCounts(): Promise<void> {
    const { store, runtime } = this.#deps;
    const { attempt, output, signal } = this.#run;
    if (!attempt.state.logged || output.relayed) return;
    const read = () => readLogRecords(store, attempt.id);
    const records = await untilAnswered(read, runtime, signal);
    output.relayed ??= records.findLast(({ relayed }) => relayed)?.relayed;
  }

  relayedLinesOf(call: string): number {
    const { relayed = {} } = this.#run.output;
    return Object.hasOwn(relayed, call) ? (relayed[call] as number) : 0;
  }

  /** Calls `log` to add an agent's lines, and stores that the log has `lines` lines of `call`. */
  relay(call: string, lines: number, log: () => void): void {
    const { output } = this.#run;
    const others = Object.entries(output.relayed ?? {}).filter(([other]) => other !== call);
    output.relay(log, Object.fromEntries([...others, [call, lines]].slice(-RELAYED_MAX)));
  }

  /** Frees the handler's slot and stops its timeout. The returned function restores both. */
  freeSlot(): () => Promise<void> {
    const run = this.#run;
    this.#hasGivenUpSlot = true;
    run.isAwaitingAgent = true;
    run.setHandlerRunning(false);
    run.slot?.lend();
    return async () => {
      run.isAwaitingAgent = false;
      // The call has ended either way, so the handler goes on even without a slot.
      if (!run.aborted) await run.slot?.regain();
      run.setHandlerRunning(true);
    };
  }

  pauseTimeout(): () => void {
    this.#run.setHandlerRunning(false);
    return () => this.#run.setHandlerRunning(true);
  }

  get lastingStore(): Store {
    return this.#deps.lastingStore ?? this.#deps.store;
  }

  /** Whether a node has the task or its result, so that it must not wait in its queue again. */
  get isAtNode(): boolean {
    return this.#agentsWith("open", "stored", "returned", "down").length > 0;
  }

  /**
   * Whether a node still needs the task's permits: `"at node"` or `"none"`. `undefined` if only the
   * records in the store can tell.
   */
  get openCalls(): PermitOwner["calls"] {
    if (this.#agentsWith("open", "down").length > 0) return "at node";
    const mayHaveEarlierCall = this.#run.attempt.state.kept && !isFirstTry(this.#run.attempt.state);
    return mayHaveEarlierCall || this.#agentsWith("stored").length > 0 ? undefined : "none";
  }

  /**
   * Commits `part`, which ends the attempt. Adds a guard for the record of each offered call, and
   * deletes the records that are no longer needed.
   *
   * @throws RecordChanged if the attempt still holds its task, and a node may have it.
   */
  async commit(
    { kind }: Outcome,
    part: Part,
    commit: (part: Part) => Promise<PartResult>,
  ): Promise<PartResult> {
    const { id } = this.#run.attempt;
    const offers = [...this.#statusByAgent].flatMap(([agent, call]) =>
      call.is === "offered" ? [{ agent, id, revision: call.seen }] : [],
    );
    // A requeued task reads its result from the record again. A task that is cancelled while it
    // waits for a slot gets it as a late result.
    const keepsResult = kind === "released" || (kind === "cancelled" && this.#hasGivenUpSlot);
    const agentsToClear = keepsResult
      ? this.#agentsWith("stopped")
      : this.#agentsWith("stopped", "returned");
    // `otherwise` lists keys that the store reads if a guard fails. Ours follow the caller's.
    const callerReads = part.otherwise ?? [];
    const offerKeys = offers.map(({ agent }) => acceptanceKey(agent, id));
    const result = await commit({
      ...part,
      guards: [...part.guards, ...offers.map(acceptanceAsRead)],
      writes: [...part.writes, ...agentsToClear.map((agent) => del(acceptanceKey(agent, id)))],
      ...(offerKeys.length > 0 && {
        otherwise: [...callerReads, taskKey(id, "state"), ...offerKeys],
      }),
    });
    const [state, ...records] = result.reads.slice(callerReads.length);
    const hasRecordChanged = offers.some(
      ({ revision }, at) => (records[at]?.modRevision ?? 0) !== revision,
    );
    const stillHoldsTask = state?.modRevision === this.revision;
    if (stillHoldsTask && hasRecordChanged) {
      throw new RecordChanged(records.flatMap((entry) => acceptanceIn(entry) ?? []));
    }
    return { ...result, reads: result.reads.slice(0, callerReads.length) };
  }

  /**
   * Polls until no method of this attempt runs any more. A call from an attempt that took the task
   * after revision `since` is not waited for.
   *
   * @throws the store's error, or the reason of `giveUp` when that aborts.
   */
  async untilCallsEnd(since: Revision): Promise<void> {
    const { store, runtime, giveUp } = this.#deps;
    const { id } = this.#run.attempt;
    for (const agent of this.#agentsWith("open", "offered")) {
      const read = () => readAcceptance(store, { agent, id });
      for (;;) {
        const found = await untilAnswered(read, runtime, giveUp);
        if (!found || !isUnderWay(found) || found.record.fence > since) break;
        await pause(runtime, POLL_MS, giveUp);
        giveUp.throwIfAborted();
      }
    }
  }

  #agentsWith(...statuses: CallStatus["is"][]): string[] {
    return [...this.#statusByAgent].flatMap(([agent, { is }]) =>
      statuses.includes(is) ? [agent] : [],
    );
  }
}
