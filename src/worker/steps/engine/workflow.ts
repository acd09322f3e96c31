/**
 * One call of a handler with steps: it requests steps, and receives their events from `loop.ts`.
 *
 * Every call starts at the handler's beginning and gets the recorded events again (a replay). When
 * the task goes to sleep or is given back, the handler is abandoned: its promises never settle, so
 * no `catch` sees that.
 */

import { nextTurn } from "../../../base/time/clock.ts";
import { causesOf } from "../../../base/values/causes.ts";
import type { ReplayDivergedError } from "../../../task/define/replay.ts";
import { StepFailedError, StepMisusedError } from "../../../task/define/steps.ts";
import type { AbortReason } from "../../../task/failure.ts";
import { RACE_MARKER } from "../../../task/keys/step-keys.ts";
import { generationOf } from "../../../task/records/current.ts";
import { currentKey } from "../../../task/steps/forgotten-steps.ts";
import { latest, START } from "../../../task/steps/history-position.ts";
import { keyOfStep } from "../../../task/steps/step-names.ts";
import type { Position, StepKind, StepRecord } from "../../../task/steps/step-record.ts";
import { countLap } from "../heuristics/laps.ts";
import { LateBranches } from "../heuristics/late-branches.ts";
import { SignalAnswers } from "../kinds/answers.ts";
import { cancelTasks } from "../kinds/cancel-tasks.ts";
import { SinceMarkers } from "../kinds/since.ts";
import { Undos } from "../kinds/undo.ts";
import { begunAsOtherKind, findDivergence, kindDiverged } from "./divergence.ts";
import { noteResumed } from "./divergence-accepted.ts";
import { MissingRecords } from "./divergence-records.ts";
import { reportPassedBy } from "./divergence-report.ts";
import { FormerNames } from "./former-names.ts";
import { History } from "./history.ts";
import type { StepsHost } from "./host.ts";
import type { Journal, StepFacts } from "./journal.ts";
import { Loop } from "./loop.ts";
import { LooseFailures } from "./loose-failures.ts";
import {
  changed,
  misuseBy,
  type StepName,
  type StepNature,
  scopeClosed,
  sinceWithin,
  withinUndo,
} from "./misuse.ts";
import { OwnReads } from "./own-reads.ts";
import { currentContext, type RunningTry, Scope, useContexts } from "./scope.ts";
import { type Engine, Step, type StepSeed, type StepWork } from "./step.ts";
import { checkStepLimit } from "./step-limit.ts";
import type { StepEvent } from "./step-state.ts";
import { neverAwaited, reportDropped, requireSucceeded } from "./unawaited.ts";

/** Most requests from closed scopes that are rejected; later ones never settle. */
const REFUSALS_MAX = 10_000;

/** The steps that one call of a handler has requested. */
export class Workflow implements Engine {
  readonly host: StepsHost;
  readonly journal: Journal;
  readonly history: History;
  /** The keys of its steps begin with this; only the inputs of a chunk have one. */
  readonly prefix: string;
  readonly steps: Map<string, Step> = new Map();
  readonly open: Set<Step> = new Set();
  readonly looseFailures: LooseFailures;
  readonly late: LateBranches;
  readonly undos: Undos;
  readonly answers: SignalAnswers = new SignalAnswers(this);
  readonly markers: SinceMarkers = new SinceMarkers(this);
  readonly missing: MissingRecords = new MissingRecords(this);
  readonly loop: Loop = new Loop(this);
  readonly reads: OwnReads = new OwnReads(this);
  /** The first wrong use of steps. It fails the task even if the handler has caught it. */
  misuse: StepMisusedError | undefined;
  isClosed = false;
  /** The handler has ended, and its last checks are under way. */
  hasReturned = false;
  /** See `divergence.ts`. */
  returnedAt: Position | undefined;
  changedKind: ReplayDivergedError | undefined;
  /** See `heuristics/laps.ts`. */
  hasCountedLap = false;
  /** The key of the last step or race whose event the handler has received. */
  lastDelivered = "";
  /** In tests: called for each step that the handler requests. */
  onRequest: ((step: Step, input: unknown) => void) | undefined;
  readonly #root = new Scope<Step>();
  readonly #races = new Map<string, Step>();
  readonly #raceCounts = new Map<string, number>();
  /** The keys of failed steps, by the errors that the handler has received for them. */
  readonly #failed = new WeakMap<object, string>();
  /** Races that were delivered, and settle after the undos of their losers. */
  readonly #undoing = new Set<Step>();
  /** The handler has returned its result, so no later call runs what it still requests. */
  #isComplete = false;
  /** Created for the first step that has `formerly`. */
  #formerNames: FormerNames | undefined;
  #refused = 0;
  #releaseContexts: (() => void) | undefined;

  constructor(host: StepsHost, journal: Journal, prefix = "") {
    const { clock } = host.runtime;
    this.host = host;
    this.journal = journal;
    this.prefix = prefix;
    const { takenAt = clock.now() } = host.attempt.state;
    this.history = new History(clock, journal.recordsOf(prefix), takenAt);
    this.looseFailures = new LooseFailures(host.attempt);
    this.undos = new Undos(this);
    this.late = new LateBranches(this.history, journal, (key) => this.isRequested(key));
  }

  isRequested(key: string): boolean {
    const race = this.#races.get(key);
    if (race) return race.state.is !== "blocked";
    return this.steps.has(key) || this.#formerNames?.covers(key) === true;
  }

  /** The scope of the running code. */
  get scope(): Scope<Step> {
    const scope = currentContext()?.scope;
    return scope?.root === this.#root ? (scope as Scope<Step>) : this.#root;
  }

  /** The try of a function to which the running code belongs. */
  get call(): RunningTry | undefined {
    const { scope, call } = currentContext() ?? {};
    return scope?.root === this.#root && !call?.isOver ? call : undefined;
  }

  /** A scope for a branch of a race. */
  branch(name: string): Scope<Step> {
    if (!this.isClosed) this.#releaseContexts ??= useContexts();
    return new Scope(this.scope, name);
  }

  /**
   * Accepts a step. `create` checks its arguments, unless its record makes them needless.
   *
   * @throws StepMisusedError (`STEP_MISUSED`), and what `create` throws.
   */
  request(
    given: string,
    nature: StepNature,
    create: (step: Step) => StepWork,
    formerly?: readonly string[],
  ): Promise<unknown> {
    const { kind, of } = nature;
    const present = this.#named(given, kind);
    const names =
      formerly && ([present, ...formerly.map((each) => this.#named(each, kind))] as const);
    if (names) this.#formerNames ??= new FormerNames(this);
    const choice = names && this.#formerNames?.choose(names, nature);
    const { name, key } = choice?.chosen ?? present;
    const { call, history } = this;
    if (call?.isUndo) throw withinUndo(call.step, name);
    const refused = this.refusal(`The step ${name}`);
    if (refused) return refused;
    const around = call && !call.isSource ? call.step : undefined;
    const misuse =
      this.#formerNames?.collision(names ?? [present]) ??
      misuseBy(present, around, this.steps) ??
      checkStepLimit(this, { name, key });
    if (misuse) {
      this.misuse ??= misuse;
      this.loop.onHandlerActivity();
      throw misuse;
    }
    if (names) this.#formerNames?.claim(names);
    if (!this.isClosed) this.host.streams?.requests();
    const stored = history.records.get(key);
    const facts: StepFacts = {
      kind,
      ...this.whereNow(stored?.record),
      // Usually a step has the name of its task or signal.
      ...(of !== undefined && of !== key && { of }),
      ...(key !== name && { name }),
      ...retriedBefore(stored?.record, this.journal.generation),
    };
    const renaming = choice?.renaming;
    const seed = { engine: this, scope: this.scope, name, key, stored, facts, renaming };
    const mismatch = stored && changed(seed, stored, nature);
    const step = new Step(seed, mismatch ? () => ({ kind }) : create);
    if (mismatch && this.#isStrict) this.changedKind ??= kindDiverged(step, stored);
    else if (mismatch) step.refuse(mismatch);
    else if (!stored && this.#isStrict) this.changedKind ??= begunAsOtherKind(step);
    this.steps.set(key, step);
    if (this.#isComplete) reportDropped(this, [step]);
    return this.#add(step);
  }

  /**
   * Accepts a race. Races with the same `identity` are numbered. `formerly`: the identities
   * that it has under each name of a renamed step.
   */
  requestRace(
    identity: string,
    formerly: readonly string[],
    create: (step: Step) => StepWork,
  ): Promise<unknown> {
    const countOf = (each: string) => this.#raceCounts.get(each) ?? 0;
    const keyOf = (each: string) =>
      this.prefix + currentKey(this.host.spec, `${RACE_MARKER}${each}-${countOf(each)}`);
    const isRecorded = (each: string) => this.history.records.has(keyOf(each));
    const former = formerly.find(isRecorded);
    const chosen = former === undefined || isRecorded(identity) ? identity : former;
    const key = keyOf(chosen);
    this.#raceCounts.set(chosen, countOf(chosen) + 1);
    const stored = this.history.records.get(key);
    const facts: StepFacts = { kind: "function" };
    const seed = { engine: this, scope: this.scope, name: "", key, stored, facts };
    const race = new Step(seed, create);
    this.#races.set(key, race);
    if (!this.isClosed) this.host.streams?.requests();
    return this.#add(race);
  }

  /** Accepts a step that the engine requests itself. It belongs to no branch. */
  requestInternal(
    seed: Omit<StepSeed, "engine" | "scope">,
    create: (step: Step) => StepWork,
  ): Step {
    const step = new Step({ ...seed, engine: this, scope: this.#root }, create);
    this.#add(step);
    return step;
  }

  /** Rule 13: whether the code that a deploy has added at this point applies to the workflow. */
  since(name: string): boolean {
    const { call } = this;
    if (call && !call.isSource) throw sinceWithin(call.step, name);
    return this.markers.ask(name);
  }

  /** The promise for a request from a closed scope (rule 7); `undefined` if the scope is open. */
  refusal(what: string): Promise<never> | undefined {
    if (this.undos.phase === "undo") return new Promise(() => {});
    const { closed } = this.scope;
    if (!closed) return undefined;
    // A loop that catches every error would otherwise block the process.
    this.#refused += 1;
    if (this.#refused > REFUSALS_MAX) return new Promise(() => {});
    const refused = Promise.reject(this.#closedError(what, closed));
    refused.catch(() => {});
    return refused;
  }

  abandon(step: Step): void {
    if (!this.open.delete(step) && !this.#undoing.delete(step)) return;
    const what = step.kind === "race" ? "This race" : `The step ${step.name}`;
    step.settle({ error: this.#closedError(what, step.scope.closed as Scope) });
    step.work.stop?.();
  }

  /** `before`: the step's record. Its `late` is kept, because a replay may be quicker. */
  whereNow(before?: StepFacts): Omit<StepFacts, "kind"> {
    const { history, host } = this;
    const isLate = !history.isReacting && !host.isCalling;
    const sinceCall = () => Math.max(1, Math.ceil(host.runtime.clock.monotonic() - host.calledAt));
    const late = before?.late ?? (isLate ? sinceCall() : 0);
    const followsIo = before?.late ? before.after !== undefined : late > 0 && !host.isBeforeIo;
    const isOwnRead = before?.late ? before.ownRead === 1 : this.reads.continuesReaction;
    // If a deploy has removed the steps before this one, it still follows them.
    const isSameRun = generationOf(before) === this.journal.generation;
    const earliest = (isSameRun && before?.askedAfter) || START;
    return {
      late,
      ...(followsIo && { after: before?.after ?? history.revision }),
      ...(followsIo && isOwnRead && { ownRead: 1 }),
      askedAfter: (late > 0 && before?.askedAfter) || latest(history.last, earliest),
      ...(this.call?.isSource && { source: 1 }),
      began: history.began,
      ...(history.failures.length > 0 && { handles: history.failures }),
    };
  }

  failuresIn(error: unknown): string[] {
    return [...causesOf(error)].flatMap((cause) => this.#failed.get(cause) ?? []);
  }

  abort(reason: AbortReason): void {
    for (const step of this.open) step.work.abort?.(reason);
  }

  /**
   * Called first when the handler has returned a result or `again`. If that may be a divergence,
   * returns a promise, which resolves only if it is none. Otherwise the loop ends the attempt.
   */
  judgeReturn(): Promise<void> | undefined {
    if (this.isClosed || this.host.cancel) return undefined;
    this.returnedAt = this.history.last;
    if (findDivergence(this)) return this.loop.untilConverged();
    this.returnedAt = undefined;
    return undefined;
  }

  /**
   * Called when the handler has returned; `continues`: it has asked to be called again. Close the
   * workflow once that result counts.
   *
   * @throws StepMisusedError (`STEP_MISUSED`) if it has misused a step or did not await one, and
   *   the failure of a branch that it did not await.
   */
  async returned(continues = false): Promise<void> {
    const { losersUndone } = this.undos;
    if (losersUndone) {
      this.loop.wake();
      await losersUndone;
    }
    this.hasReturned = true;
    // Node reports unhandled rejections only when no code is running.
    if (this.looseFailures.mayExist) await nextTurn(this.host.runtime.clock);
    this.looseFailures.requireNone();
    if (this.misuse) throw this.misuse;
    const unawaited = neverAwaited(this);
    if (unawaited.length > 0) await requireSucceeded(this, unawaited);
    countLap(this);
    if (continues) return;
    this.#isComplete = true;
    const awaited = [...this.open].filter(({ interest }) => interest === "awaited");
    reportDropped(this, awaited);
    reportPassedBy(this, "returned");
  }

  /** Called before the workflow fails. Resolves when the results that need an undo are recorded. */
  fails(): Promise<unknown> {
    this.hasReturned = true;
    if (!this.loop.isWorking) return this.undos.stop();
    // Stopping the functions may take the whole grace period, so cancel the other steps now.
    this.abort("cancelled");
    return Promise.allSettled([this.undos.stop(), cancelTasks(this, [...this.steps.keys()])]);
  }

  /** Called when this error has ended the workflow, so that a retry runs its cause again. */
  failedBy(error: unknown): void {
    const { journal } = this;
    for (const key of this.failuresIn(error)) {
      const fatal = { ...journal.passed.fatal, [key]: journal.generation };
      journal.passed = { ...journal.passed, fatal };
    }
    noteResumed(this);
    reportPassedBy(this, "failed");
  }

  /** Nothing more starts or is delivered. `continues`: the handler will be called again. */
  close(continues: boolean): void {
    if (this.isClosed) return;
    this.isClosed = true;
    this.looseFailures.close(continues);
    this.abort(this.host.aborted ?? "cancelled");
    this.#releaseContexts?.();
    this.loop.wake();
  }

  /** Called before the task sleeps. */
  review(): void {
    if (this.undos.phase) return;
    this.misuse ??= countLap(this);
    noteResumed(this);
  }

  /** Delivers an event. Resolves when the handler has done all that follows from it. */
  deliver(step: Step, event: StepEvent): Promise<void> {
    const { result } = event;
    const error = "error" in result ? result.error : undefined;
    const isNew = error instanceof Object && step.kind !== "race" && !this.#failed.has(error);
    if (isNew) this.#failed.set(error, step.key);
    // A `catch` compares this with the name in its own code. The message keeps the recorded one.
    if (isNew && step.renaming && error instanceof StepFailedError) {
      Object.assign(error, { step: step.renaming.name });
    }
    // The end of a race continues the reaction in which its winner settled.
    const race = step.kind === "race" ? this.journal.get(step.key)?.record : undefined;
    const failures = [...new Set([...(race?.handles ?? []), ...this.failuresIn(error)])];
    if (!race || race.late) this.history.followsNoStep = race !== undefined;
    return this.history.deliver(event, failures, () => {
      if (this.isClosed) return;
      if (error instanceof StepMisusedError) this.misuse ??= error;
      if ("error" in result) this.looseFailures.gives(error);
      this.open.delete(step);
      this.host.delivers();
      this.lastDelivered = step.key;
      this.host.streams?.delivers(step.key);
      const before = step.work.delivering?.();
      if (!before) return step.settle(result);
      step.state = { is: "closed" };
      this.#undoing.add(step);
      const resume = () => {
        // What the handler requests next responds to the race, not to the last undo (rule 10).
        if (this.history.isReacting) this.history.failures = failures;
        step.settle(result);
      };
      before.then(resume, (failure) => step.settle({ error: failure }));
    });
  }

  get #isStrict(): boolean {
    return this.host.isStrict && !this.host.spec.chunk && !this.undos.phase;
  }

  #named(given: string, kind: StepKind): StepName {
    const own = currentKey(this.host.spec, keyOfStep(given, kind));
    return { name: this.prefix + given, key: this.prefix + own };
  }

  #add(step: Step): Promise<unknown> {
    if (step.scope !== this.#root) step.scope.add(step);
    this.open.add(step);
    this.loop.onHandlerActivity();
    this.history.moved();
    return step.promise;
  }

  #closedError(what: string, scope: Scope): Error {
    const error = scopeClosed(what, scope.name);
    this.looseFailures.gives(error);
    return error;
  }
}

/** Tries count from 1 after a manual retry, but `ctx.attempt` keeps growing by this field. */
function retriedBefore(
  record: StepRecord | undefined,
  current: number,
): Pick<StepRecord, "retried"> {
  const { retried: before = 0, tries = 1 } = record ?? {};
  const retried = before + (generationOf(record) < current ? Math.max(0, tries - 1) : 0);
  return retried > 0 ? { retried } : {};
}
