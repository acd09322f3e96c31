/**
 * Records the outcomes of attempts, each in one part guarded by the attempt's fence. Writes are
 * repeated until the store answers, because the outcome exists only here.
 *
 * A cancel request may arrive while an outcome is in flight. The store then refuses an outcome that
 * lets the task wait again; one that ended the task stands, and the request is acknowledged
 * afterwards.
 */
import { isHeard, publish } from "../../base/events.ts";
import { createIdSource, type IdSource } from "../../base/ids.ts";
import { type Ending, withOwnExpiry } from "../../broker/moves/expiry.ts";
import {
  acknowledgeWrites,
  type Ended,
  type EndingCommit,
  endAttempt,
  type FinishFacts,
  type Outcome,
} from "../../broker/moves/finish.ts";
import { encodeState } from "../../broker/moves/move-writes.ts";
import type { ParentSeen } from "../../broker/moves/parent-news.ts";
import { Parents } from "../../broker/moves/parents.ts";
import { freePermits, permitsIn, unstartedParts } from "../../broker/moves/permits.ts";
import { commitHeld } from "../../coordination/commit-until-known.ts";
import { untilAnswered } from "../../coordination/until-answered.ts";
import { type Part, put, type Write } from "../../store/part.ts";
import { InvalidCommitError, isUnavailable, StoreBusyError } from "../../store/store-errors.ts";
import type { Acceptance } from "../../task/acceptances.ts";
import { type Attempt, attemptHolds, indexedTask, type LentPermit } from "../../task/attempt.ts";
import { DEFAULT_RETENTION, resolveRetention } from "../../task/define/enqueue-options.ts";
import { failureOf, rebuildError } from "../../task/failure.ts";
import { taskKey } from "../../task/keys/keyspace.ts";
import { bellKey } from "../../task/keys/step-keys.ts";
import { formOf } from "../../task/records/form.ts";
import type { RetentionRecord, SpecRecord } from "../../task/records/records.ts";
import type { AttemptEnding } from "../../task/records/statistics.ts";
import type { StepNews } from "../steps/step-news.ts";
import type { Hands } from "../take/hands.ts";
import type { PermitView } from "../take/limits/permit-view.ts";
import type { QueueSettingsView } from "../take/queue-settings.ts";
import { onlyOnce } from "./at-most-once.ts";
import { RecordChanged } from "./attempt-calls.ts";
import type { AttemptRun, AttemptRunWorld } from "./attempt-run.ts";
import { readSpec } from "./attempt-spec.ts";
import {
  type CanvasAttempt,
  type CanvasEnd,
  type CanvasEndWorld,
  canvasEnd,
} from "./canvas-end.ts";
import type { MinuteBook } from "./minute-book.ts";
import { OutcomeWriter } from "./outcome-writer.ts";
import { StepsEnded } from "./steps-ended.ts";

/** Dependencies of an {@link OutcomeRecorder}. */
export interface OutcomeRecorderWorld extends CanvasEndWorld {
  readonly worker: string;
  readonly hands: Hands;
  readonly settings: QueueSettingsView;
  readonly permits: Pick<PermitView, "back">;
  /** `undefined`: no statistics are kept. */
  readonly book: MinuteBook | undefined;
  readonly news: StepNews;
}

/** What is reported of an attempt. */
type Reported = Pick<AttemptRun, "attempt" | "spec"> &
  Partial<Pick<AttemptRun, "task" | "ended" | "workflow">>;

/** The end of an attempt, and that of its canvas if they were one commit. */
type Recorded = Ended & { readonly canvas?: CanvasEnd };

/** Records the outcomes of one worker's attempts. */
export class OutcomeRecorder {
  readonly #with: OutcomeRecorderWorld;
  readonly #writer: OutcomeWriter;
  readonly #nextSequence: IdSource;
  readonly #parents: Parents;
  readonly #stepsEnded: StepsEnded;

  constructor(world: OutcomeRecorderWorld) {
    this.#with = world;
    this.#writer = new OutcomeWriter(world.store, world.world, world.giveUp);
    this.#nextSequence = createIdSource(world.world.clock, world.world.random);
    this.#stepsEnded = new StepsEnded(world.store, world.world);
    this.#parents = new Parents((key) =>
      untilAnswered(() => world.store.get(key), world.world, world.giveUp),
    );
  }

  /**
   * Records an outcome, or a failure if the store refuses the result. Returns whether the attempt
   * still held its task; or the attempt, if the task stays running because a node has it.
   * `isEnding`: the worker is stopping.
   *
   * @throws the store's error when that is final, or when `giveUp` has aborted.
   */
  async record(run: AttemptRun, given: Outcome, isEnding: boolean): Promise<boolean | Attempt> {
    const endedAt = this.#with.world.clock.now();
    // The ready entry of a large task lacks its retention and unique key.
    if (!run.spec) await readSpec(run, this.#with).catch(() => {});
    const stays = isEnding && given.kind === "released" && run.agentCalls?.isAtNode === true;
    const decided = stays ? given : onlyOnce(run, asBegun(run, given));
    const closing = run.close(decided);
    const writes = Array.isArray(closing) ? closing : await closing;
    if (run.marked) await run.marked;
    if (stays) return this.#handOver(run, writes, []);
    const [attempt, facts] = [run.ending(), this.#facts(run, writes)];
    for (let outcome = decided; ; ) {
      let ended: Recorded | undefined;
      try {
        ended = await this.#end(run, attempt, outcome, facts);
      } catch (error) {
        if (error instanceof RecordChanged) return this.#handOver(run, writes, error.found);
        // A result that is too large for a commit would be so in every attempt.
        if (outcome.kind !== "succeeded" || !(error instanceof InvalidCommitError)) throw error;
        const { stack: _ours, ...failure } = failureOf(error);
        outcome = { kind: "failed", error: failure, reason: "invalid" };
        continue;
      }
      if (ended) this.#tell(run, recorded(outcome, ended.kind), endedAt);
      this.#release(run, outcome, facts, ended);
      if (ended?.canvas) this.#tellCanvas(ended.canvas, outcome);
      return ended !== undefined;
    }
  }

  /** Commits an outcome. The success of a step may start the next ones, or end its canvas. */
  #end(run: AttemptRun, step: Attempt, outcome: Outcome, facts: FinishFacts) {
    const { parent } = step.ready;
    if (!parent || outcome.kind !== "succeeded") {
      return endAttempt(commitOf(run, outcome, this.#commit), step, outcome, facts);
    }
    let canvas: CanvasEnd | undefined;
    const commit: EndingCommit = async (ending) => {
      const end = { step, result: outcome.result, part: ending.part };
      // A faulty plan must fail its canvas, in the replay, and not keep this step from ending.
      const both = await canvasEnd(end, this.#with, this.#canvasFacts).catch(() => undefined);
      const answer = both && (await this.#commit({ part: both.part }).catch(unlessTooLarge));
      if (!answer?.applied) return this.#commit(ending);
      canvas = both;
      return answer;
    };
    return this.#parents.inTurn(parent.id, step.id, async (): Promise<Recorded | undefined> => {
      const ended = await endAttempt(commitOf(run, outcome, commit), step, outcome, facts);
      return ended && canvas ? { ...ended, canvas } : ended;
    });
  }

  readonly #canvasFacts = (canvas: CanvasAttempt): FinishFacts => ({
    at: this.#with.world.clock.now(),
    nextSequence: this.#nextSequence,
    retention: this.#retention(canvas),
    spec: canvas.spec,
    parents: this.#parents,
    stepsEnded: true,
    also: [],
  });

  #tellCanvas(canvas: CanvasEnd, outcome: Outcome): void {
    const { worker } = this.#with;
    const { id, ready, state } = canvas.attempt;
    publish("etask:task:taken", { id, name: ready.name, attempt: state.attempt, worker });
    this.#tell(canvas, outcome, state.at);
    if (canvas.parent) this.#heard(canvas, outcome, canvas.parent);
  }

  async #handOver(run: AttemptRun, writes: readonly Write[], accepted: readonly Acceptance[]) {
    const attempt = await handOver(run, writes, this.#with);
    if (attempt) run.ended?.({ outcome: "released" });
    else this.#freeLater(run, permitsIn(run.attempt.state));
    return attempt ? { ...attempt, accepted } : false;
  }

  /** Frees what the attempt had. `ended` is `undefined` if its outcome was refused. */
  #release(run: AttemptRun, outcome: Outcome, facts: FinishFacts, ended: Ended | undefined): void {
    const [{ hands }, { attempt }] = [this.#with, run];
    if (ended?.parent) this.#heard(run, outcome, ended.parent);
    const left = facts.leavesPermits || !ended ? permitsIn(attempt.state) : [];
    if (left.length > 0) this.#freeLater(run, left);
    else this.#tidy(hands.ended(attempt.state.hand as number, attempt.id, ended !== undefined));
    if (attempt.lent) this.#takeBack(run, attempt.lent);
    if (ended) this.#tidyAfter(run, ended, facts);
    if (ended && outcome.kind === "snoozed" && outcome.unbegun) this.#tidy(unstartedParts(attempt));
  }

  /** A step has ended: its parent may sleep, or be awake in this worker. */
  #heard({ attempt: { id, ready } }: Reported, { kind }: Outcome, parent: ParentSeen): void {
    this.#stepsEnded.note(id, parent);
    this.#with.news.wrote(taskKey(id, "state"));
    if (kind !== "succeeded" || ready.parent?.wakes) this.#with.news.wrote(bellKey(parent.id));
  }

  #tell(run: Reported, outcome: Outcome | { readonly kind: "cancelled" }, endedAt: number): void {
    const { attempt, spec, ended } = run;
    const { worker, book } = this.#with;
    const { id, ready, state, position } = attempt;
    const { takenAt = 0 } = state;
    const ranMs = Math.max(0, endedAt - takenAt);
    // A task that was tried, moved or edited before: since when it could start is unknown.
    const isFirst = ready.attempt === undefined && spec !== undefined;
    const waited = isFirst ? { waitedMs: Math.max(0, takenAt - readyAt(spec)) } : undefined;
    const ending = endingOf(outcome);
    const about = { name: ready.name, queue: position.queue, ranMs, ...waited };
    book?.note({ ...about, lastedMs: lastedMs(run, ending, endedAt) }, ending);
    const failure = "error" in outcome ? outcome.error : undefined;
    ended?.({ outcome: ending, ...waited, ...(failure && { error: rebuildError(failure) }) });
    if (!isHeard("etask:task:finished")) return;
    const late = ending === "timeout" ? { timedOut: true as const } : undefined;
    const told = { id, ...about, attempt: state.attempt, state: outcome.kind, ...late, worker };
    publish("etask:task:finished", failure ? { ...told, failure } : told);
  }

  readonly #commit = (ending: Ending) => {
    const queue = ending.expiry?.record.queue;
    // A queue that limits its ended tasks (`keep`) needs an entry for each of them.
    const counted = queue !== undefined && this.#with.settings.of(queue).record.keep !== undefined;
    if (counted) return this.#writer.commit({ part: withOwnExpiry(ending) });
    // An ordinary task has succeeded, which makes no other task ready.
    if (ending.expiry) return this.#writer.commit(ending);
    return this.#with.next().commit(ending.part, (part) => this.#writer.commit({ part }));
  };

  #tidyAfter(run: AttemptRun, { sweep }: Ended, { acknowledge }: FinishFacts): void {
    if (run.wish && !acknowledge) {
      const writes = acknowledgeWrites(run.attempt.id, this.#with.worker);
      this.#tidy([{ guards: [], writes }]);
    }
    if (sweep) this.#tidy([sweep]);
  }

  /**
   * Frees permits that a handler or its method still needs after the attempt, once both have ended.
   * Until then its batch stays under `hand/`, so that a rescuer finds them if this worker dies.
   */
  async #freeLater(run: AttemptRun, left: readonly string[]): Promise<void> {
    const { attempt, handlerDone, agentCalls } = run;
    const { store, worker, hands, world, giveUp } = this.#with;
    const its = { id: attempt.id, worker, since: attempt.fence };
    await handlerDone;
    try {
      await agentCalls?.over();
      await untilAnswered(() => freePermits(store, its, left), world, giveUp, mayPass);
      this.#tidy(hands.ended(attempt.state.hand as number, attempt.id, false));
    } catch {
      // A rescuer frees them when this worker is gone.
    }
  }

  /** Makes the worker's own permits available to other tasks once the handler has ended. */
  #takeBack(run: AttemptRun, lent: readonly LentPermit[]): void {
    const { permits } = this.#with;
    if (run.handlerEnded) permits.back(lent);
    else run.handlerDone.then(() => permits.back(lent));
  }

  /** Commits a clean-up that may fail: the next rescuer or sweeper deletes what remains. */
  #tidy(parts: readonly Part[]): void {
    if (parts.length > 0) this.#with.store.commit(parts).catch(() => {});
  }

  #facts(run: AttemptRun, also: readonly Write[]): FinishFacts {
    const { spec, specBytes, wish, attempt } = run;
    const goesOn = !run.handlerEnded || run.agentCalls?.isOpen === true;
    const leavesPermits = goesOn && permitsIn(attempt.state).length > 0;
    const hand = leavesPermits ? [] : this.#with.hands.ending(attempt.state.hand as number);
    return {
      at: this.#with.world.clock.now(),
      nextSequence: this.#nextSequence,
      retention: this.#retention(run),
      spec,
      specBytes,
      parents: this.#parents,
      stepsEnded: run.stepsEnded,
      leavesPermits,
      acknowledge: wish !== undefined,
      also: also.length === 0 ? hand : [...also, ...hand],
    };
  }

  #retention({ spec, task, attempt }: Reported): RetentionRecord {
    if (spec?.retention) return spec.retention;
    if (task?.retention !== undefined) return resolveRetention(task.retention);
    return this.#with.settings.of(attempt.position.queue).record.retention ?? DEFAULT_RETENTION;
  }
}

function commitOf(
  { agentCalls }: AttemptRun,
  outcome: Outcome,
  commit: EndingCommit,
): EndingCommit {
  if (!agentCalls) return commit;
  return (ending) => agentCalls.commit(outcome, ending.part, (part) => commit({ ...ending, part }));
}

/** Two ends may not fit into one part, although each does. */
function unlessTooLarge(error: unknown): undefined {
  if (!(error instanceof InvalidCommitError)) throw error;
}

/** A task has begun if any call of its attempt was accepted, although the last one was not. */
function asBegun({ agentCalls }: AttemptRun, outcome: Outcome): Outcome {
  if (outcome.kind !== "snoozed" || !agentCalls?.facts) return outcome;
  const { unbegun: _lastCall, ...begun } = outcome;
  return begun;
}

function mayPass(error: unknown): boolean {
  return isUnavailable(error) || error instanceof StoreBusyError;
}

/** The outcome as it was recorded; a cancel may have replaced the decided one. */
function recorded(
  outcome: Outcome,
  kind: Outcome["kind"],
): Outcome | { readonly kind: "cancelled" } {
  if (kind === outcome.kind) return outcome;
  return kind === "released" ? { kind } : { kind: "cancelled" };
}

/** When a task could start for the first time. */
function readyAt({ dueAt, createdAt }: SpecRecord): number {
  return dueAt ?? createdAt;
}

function endingOf(outcome: Outcome | { readonly kind: "cancelled" }): AttemptEnding {
  if (outcome.kind === "asleep") return "snoozed";
  return outcome.kind === "retry" && outcome.outcome === "timeout" ? "timeout" : outcome.kind;
}

/** How long a task with steps took in all, if this was its end. */
function lastedMs(
  { attempt, spec, workflow }: Reported,
  ending: AttemptEnding,
  endedAt: number,
): number | undefined {
  const hasSteps = workflow !== undefined || spec?.chunk || attempt.state.steps === 1;
  const isOver = ending === "succeeded" || ending === "failed" || ending === "cancelled";
  return hasSteps && isOver && spec ? Math.max(0, endedAt - spec.createdAt) : undefined;
}

/* Ends the work on an attempt whose task a node has. The task stays running, to be adopted. */

/**
 * Stores what an outcome would have included: progress, log and steps. Returns the attempt as it is
 * after that; `undefined` if it has lost its task.
 */
async function handOver(
  run: AttemptRun,
  writes: readonly Write[],
  { store, world, giveUp }: AttemptRunWorld,
): Promise<Attempt | undefined> {
  const attempt = run.ending();
  const task = indexedTask(attempt, run.spec);
  // A first step would have to move the task to another batch. The replay finds it again.
  if (formOf(task, attempt.state) !== formOf(task, run.attempt.state)) return run.attempt;
  const witness = taskKey(attempt.id, "state");
  const state = { ...attempt.state, at: world.clock.now() };
  const part = {
    guards: [attemptHolds(attempt)],
    writes: [put(witness, encodeState(task, state)), ...writes],
    witness,
  };
  const heldAt = await commitHeld(store, part, world, giveUp);
  return heldAt === undefined ? undefined : { ...attempt, state, heldAt };
}
