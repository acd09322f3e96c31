/**
 * The calls of one attempt at agents that record them (`task/acceptances.ts`), and what they mean
 * for its outcome:
 *
 * - A call that was offered may be accepted at any moment, so the outcome is guarded by its record.
 * - Once it is accepted, a worker that stops leaves the task running, for another one to adopt.
 * - While its method runs, the task's permits stay taken, also after the attempt.
 * - Its record is deleted with the outcome that has used it.
 */
import { pause } from "../../base/loop.ts";
import type { Outcome } from "../../broker/moves/finish.ts";
import { untilAnswered } from "../../coordination/until-answered.ts";
import { del, type Part } from "../../store/part.ts";
import type { PartResult, Revision } from "../../store/store.ts";
import {
  type Acceptance,
  acceptanceAsRead,
  acceptanceIn,
  isUnderWay,
  readAcceptance,
} from "../../task/acceptances.ts";
import type { AgentCalls, CallStatus } from "../../task/define/context.ts";
import { OutcomeUnknownError } from "../../task/failure.ts";
import { acceptanceKey, callOrder } from "../../task/keys/call-keys.ts";
import { taskKey } from "../../task/keys/keyspace.ts";
import { isFirstTry } from "../../task/records/current.ts";
import type { StateRecord } from "../../task/records/records.ts";
import { markBegun } from "./at-most-once.ts";
import type { AttemptRun, AttemptRunWorld } from "./attempt-run.ts";

/** How often the record of a call that outlives its attempt is read. */
const POLL_MS = 500;

/** An outcome was refused, because a record has changed since the attempt read it. */
export class RecordChanged extends Error {
  readonly found: readonly Acceptance[];

  constructor(found: readonly Acceptance[]) {
    super("The task is held by a node.");
    this.found = found;
  }
}

/** The calls of one attempt, by agent. */
export class AttemptCalls implements AgentCalls {
  /** What the task's state says of its calls; `undefined` if no agent has accepted one. */
  facts: Required<Pick<StateRecord, "agent" | "accepted">> | undefined;
  readonly #run: AttemptRun;
  readonly #with: AttemptRunWorld;
  readonly #calls = new Map<string, CallStatus>();
  /** The revision at which the outcome was recorded or refused. */
  #endedAt: Revision = 0;

  constructor(run: AttemptRun, world: AttemptRunWorld) {
    this.#run = run;
    this.#with = world;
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

  requireRepeatable(why: string): void {
    if (this.#run.isAtMostOnce) throw new OutcomeUnknownError(this.#run.attempt.ready, why);
  }

  get expiresAt(): number | undefined {
    const { spec, attempt } = this.#run;
    return !this.facts && isFirstTry(attempt.state) ? spec?.expiresAt : undefined;
  }

  mayBeAt(agent: string): boolean {
    return this.#calls.has(agent) || this.#run.attempt.ready.attempt !== undefined;
  }

  note(agent: string, status: CallStatus): void {
    this.#calls.set(agent, status);
  }

  async beginUnrecorded(): Promise<void> {
    if (this.#run.isAtMostOnce) await markBegun(this.#run, this.#with);
  }

  accepted(agent: string, begun: number): void {
    this.facts = { agent, accepted: Math.max(begun, this.begun) };
    this.#run.hasBegun = true;
    this.#run.output.progress.calledAt(agent);
  }

  rest(): () => Promise<void> {
    const run = this.#run;
    run.isAtRest = true;
    run.runs(false);
    run.seat?.lend();
    return async () => {
      run.isAtRest = false;
      // The call has ended either way, so the handler goes on even without a slot.
      if (!run.aborted) await run.seat?.regain();
      run.runs(true);
    };
  }

  /** Whether a node has the task or its result, so that it must not wait in its queue again. */
  get isAtNode(): boolean {
    return this.#agents("open", "stored", "returned").length > 0;
  }

  /** Whether a method may still be running. */
  get isOpen(): boolean {
    return this.#agents("open").length > 0;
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
    // A task that is given back finds its result again.
    const used = this.#agents("stopped", kind === "released" ? "stopped" : "returned");
    const own = part.otherwise ?? [];
    const looks = offers.map(({ agent }) => acceptanceKey(agent, id));
    const result = await commit({
      ...part,
      guards: [...part.guards, ...offers.map(acceptanceAsRead)],
      writes: [...part.writes, ...used.map((agent) => del(acceptanceKey(agent, id)))],
      ...(looks.length > 0 && { otherwise: [...own, taskKey(id, "state"), ...looks] }),
    });
    this.#endedAt = result.revision;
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
   * Called after the outcome. Resolves when no method of this attempt runs any more.
   *
   * @throws the store's error, or the reason of `giveUp` when that aborts.
   */
  async over(): Promise<void> {
    const { store, world, giveUp } = this.#with;
    const { id } = this.#run.attempt;
    for (const agent of this.#agents("open", "offered")) {
      const read = () => readAcceptance(store, { agent, id }, this.#endedAt);
      for (;;) {
        const found = await untilAnswered(read, world, giveUp);
        if (!found || !isUnderWay(found) || found.record.fence > this.#endedAt) break;
        await pause(world, POLL_MS, giveUp);
        giveUp.throwIfAborted();
      }
    }
  }

  #agents(...statuses: CallStatus["is"][]): string[] {
    return [...this.#calls].flatMap(([agent, { is }]) => (statuses.includes(is) ? [agent] : []));
  }
}
