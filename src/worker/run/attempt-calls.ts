/**
 * Tracks the calls that one attempt makes to agents. An agent stores a record when it accepts a
 * call (`task/nodes/acceptances.ts`), and the call may outlive the attempt. So its outcome must
 * agree with these records:
 *
 * - A call that was offered may be accepted at any moment, so the outcome is guarded by its record.
 * - Once it is accepted, a worker that stops leaves the task running, for another one to adopt.
 * - While its method runs, or its node is down, the permits of the attempt pass to the node.
 * - Its record is deleted with the outcome that has used it.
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
const COUNTED_MAX = 10_000;

/** An outcome was refused, because a record has changed since the attempt read it. */
export class RecordChanged extends Error {
  readonly found: readonly Acceptance[];

  constructor(found: readonly Acceptance[]) {
    super("The task is held by a node.");
    this.found = found;
  }
}

interface CallsRun extends OnceRun, DecodingRun, Pick<StepsRun, "slot" | "runs"> {
  readonly output: HandlerOutput;
  readonly isAtMostOnce: boolean;
  isAtRest: boolean;
}

/** The calls of one attempt, by agent. */
export class AttemptCalls implements AgentCalls {
  /** What the task's state says of its calls; `undefined` if no agent has accepted one. */
  facts: Required<Pick<StateRecord, "agent" | "accepted">> | undefined;
  forgottenSeen: Revision | undefined;
  readonly #run: CallsRun;
  readonly #deps: AttemptRunDeps;
  readonly #calls = new Map<string, CallStatus>();
  readonly #counts = new Map<string, number>();
  /** The handler gave its slot away during a reboot, and must get one back before it returns. */
  #hasRested = false;
  #isDecided = false;
  /** Nothing but the attempt's one call can have begun the task. */
  #isOnlyCall = false;

  constructor(run: CallsRun, deps: AttemptRunDeps) {
    this.#run = run;
    this.#deps = deps;
    for (const each of run.attempt.accepted ?? []) {
      this.note(each.agent, { is: isUnderWay(each) ? "open" : "stored" });
    }
  }

  get worker(): string {
    return this.#run.attempt.state.worker as string;
  }

  get revision(): Revision {
    const { heldAt, fence } = this.#run.attempt;
    return heldAt ?? fence;
  }

  get order(): string {
    return callOrder(this.#run.attempt.position);
  }

  get begun(): number {
    return this.facts?.accepted ?? this.#run.attempt.state.accepted ?? 0;
  }

  get refused(): number {
    return this.#run.attempt.state.refused ?? 0;
  }

  get isRepeat(): boolean {
    const { state } = this.#run.attempt;
    return state.attempt > 1 || generationOf(state) > 1 || state.accepted !== undefined;
  }

  get agents(): string[] {
    return [...this.#calls.keys()];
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

  get mustBeFirst(): boolean {
    return this.#run.isAtMostOnce && this.#isOnlyCall && !this.#run.workflow;
  }

  get hasCodec(): boolean {
    return this.#deps.coder.decodes;
  }

  waitForKey(error: Error): never {
    return waitForKey(this.#run, this.#deps, error);
  }

  async decodeEnd<End extends object>(agent: string, end: End): Promise<End> {
    const call = { end: { ...end } };
    await this.#deps.coder.decodeFields(fieldsOfCall(call))?.catch((error: Error) => {
      this.note(agent, { is: "stored" });
      this.waitForKey(error);
    });
    return call.end;
  }

  get expiresAt(): number | undefined {
    const { spec, attempt } = this.#run;
    return !this.facts && isFirstTry(attempt.state) ? spec?.expiresAt : undefined;
  }

  mayBeAt(agent: string): boolean {
    return this.#calls.has(agent) || this.#run.attempt.ready.attempt !== undefined;
  }

  note(agent: string, status: CallStatus): void {
    const isLate = this.#isDecided && status.is === "returned";
    this.#calls.set(agent, isLate ? { is: "stored" } : status);
  }

  /** The outcome is decided. It has not used a result that comes now, so that record stays. */
  decided(): void {
    this.#isDecided = true;
  }

  async cancelIfForgotten(agent: string): Promise<boolean> {
    const { spec, attempt } = this.#run;
    this.forgottenSeen = undefined;
    // `forget` itself finds the tasks that name their agent.
    if (spec?.agent === agent) return false;
    const { store, runtime, giveUp } = this.#deps;
    const cancel = () => cancelForForgottenNode(store, runtime.clock, attempt.id, agent);
    const result = await untilAnswered(cancel, runtime, giveUp);
    if (result === "cancelled") return true;
    this.forgottenSeen = result;
    return false;
  }

  async count(digest: string): Promise<number> {
    const before = this.#counts.get(digest) ?? 0;
    remember(this.#counts, digest, before + 1, COUNTED_MAX);
    const isFirst = before === 0 && this.#counts.size === 1;
    this.#isOnlyCall = isFirst && !this.#run.attempt.state.began;
    // A worker that adopted the task would repeat the earlier calls of its handler.
    if (!isFirst) await this.beginUnrecorded();
    return before;
  }

  async beginUnrecorded(): Promise<void> {
    if (this.#run.isAtMostOnce) await markBegun(this.#run, this.#deps);
  }

  accepted(agent: string, begun: number): void {
    this.facts = { agent, accepted: Math.max(begun, this.begun) };
    this.#run.hasBegun = true;
    this.#run.output.progress.calledAt(agent);
  }

  notStarted(): void {
    const { spec, workflow } = this.#run;
    if (!this.#isOnlyCall || !this.facts) return;
    this.facts = { ...this.facts, accepted: this.facts.accepted - 1 };
    // An expiry does not limit a retry, and `atMostOnce` promises that nothing begins after it.
    if (spec && spec.expiresAt === undefined && !workflow) this.#run.hasBegun = false;
  }

  withdrawn(): boolean {
    if (!this.#isOnlyCall || this.#run.workflow) return false;
    this.facts = undefined;
    this.#run.hasBegun = false;
    return true;
  }

  async recallLog(): Promise<void> {
    const { store, runtime } = this.#deps;
    const { attempt, output, signal } = this.#run;
    if (!attempt.state.logged || output.relayed) return;
    const read = () => readLogRecords(store, attempt.id);
    const records = await untilAnswered(read, runtime, signal);
    output.relayed ??= records.findLast(({ relayed }) => relayed)?.relayed;
  }

  linesOf(call: string): number {
    const { relayed = {} } = this.#run.output;
    return Object.hasOwn(relayed, call) ? (relayed[call] as number) : 0;
  }

  relay(call: string, lines: number, log: () => void): void {
    const { output } = this.#run;
    const others = Object.entries(output.relayed ?? {}).filter(([other]) => other !== call);
    output.relay(log, Object.fromEntries([...others, [call, lines]].slice(-RELAYED_MAX)));
  }

  rest(): () => Promise<void> {
    const run = this.#run;
    this.#hasRested = true;
    run.isAtRest = true;
    run.runs(false);
    run.slot?.lend();
    return async () => {
      run.isAtRest = false;
      // The call has ended either way, so the handler goes on even without a slot.
      if (!run.aborted) await run.slot?.regain();
      run.runs(true);
    };
  }

  pauseTimeout(): () => void {
    this.#run.runs(false);
    return () => this.#run.runs(true);
  }

  get lastingStore(): Store {
    return this.#deps.lastingStore ?? this.#deps.store;
  }

  /** Whether a node has the task or its result, so that it must not wait in its queue again. */
  get isAtNode(): boolean {
    return this.#agents("open", "stored", "returned", "down").length > 0;
  }

  /** Whether a node needs the task's permits; `undefined` if only the records can tell. */
  get known(): PermitOwner["calls"] {
    if (this.#agents("open", "down").length > 0) return "at node";
    const hasEarlier = this.#run.attempt.state.kept && !isFirstTry(this.#run.attempt.state);
    return hasEarlier || this.#agents("stored").length > 0 ? undefined : "none";
  }

  /**
   * Commits the part that ends the attempt, with the guards and deletions for its calls.
   *
   * @throws RecordChanged if the attempt still holds its task, and a node may have it.
   */
  async commit(
    { kind }: Outcome,
    part: Part,
    commit: (part: Part) => Promise<PartResult>,
  ): Promise<PartResult> {
    const { id } = this.#run.attempt;
    const offers = [...this.#calls].flatMap(([agent, call]) =>
      call.is === "offered" ? [{ agent, id, revision: call.seen }] : [],
    );
    // A task that is given back finds its result again. One that is cancelled while it waits for a
    // slot gets it as a late result.
    const keepsResult = kind === "released" || (kind === "cancelled" && this.#hasRested);
    const used = this.#agents("stopped", keepsResult ? "stopped" : "returned");
    const own = part.otherwise ?? [];
    const offerKeys = offers.map(({ agent }) => acceptanceKey(agent, id));
    const result = await commit({
      ...part,
      guards: [...part.guards, ...offers.map(acceptanceAsRead)],
      writes: [...part.writes, ...used.map((agent) => del(acceptanceKey(agent, id)))],
      ...(offerKeys.length > 0 && { otherwise: [...own, taskKey(id, "state"), ...offerKeys] }),
    });
    const [state, ...records] = result.reads.slice(own.length);
    const hasChanged = offers.some(
      ({ revision }, at) => (records[at]?.modRevision ?? 0) !== revision,
    );
    if (state?.modRevision === this.revision && hasChanged) {
      throw new RecordChanged(records.flatMap((entry) => acceptanceIn(entry) ?? []));
    }
    return { ...result, reads: result.reads.slice(0, own.length) };
  }

  /**
   * Resolves when no method runs any more that began in this attempt, by revision `since`.
   *
   * @throws the store's error, or the reason of `giveUp` when that aborts.
   */
  async over(since: Revision): Promise<void> {
    const { store, runtime, giveUp } = this.#deps;
    const { id } = this.#run.attempt;
    for (const agent of this.#agents("open", "offered")) {
      const read = () => readAcceptance(store, { agent, id });
      for (;;) {
        const found = await untilAnswered(read, runtime, giveUp);
        if (!found || !isUnderWay(found) || found.record.fence > since) break;
        await pause(runtime, POLL_MS, giveUp);
        giveUp.throwIfAborted();
      }
    }
  }

  #agents(...statuses: CallStatus["is"][]): string[] {
    return [...this.#calls].flatMap(([agent, { is }]) => (statuses.includes(is) ? [agent] : []));
  }
}
