/**
 * The state of one call of a workflow's handler. The methods of `ctx` register ("request") steps
 * here. The engine's loop runs them, and calls `deliver` with each "event", the end of a step, to
 * settle that step's promise. When the handler ends, the worker calls `judgeReturn` and `returned`,
 * or `fails`, and finally `close`.
 *
 * Every call starts at the handler's beginning and gets the recorded events again (a replay). When
 * the task goes to sleep or is requeued, the handler is abandoned: its promises never settle, so no
 * `catch` sees that.
 *
 * A step's "key" is its name in the store, and its `facts` are the fields of its record. A "scope"
 * is the workflow or a branch of a race, and is closed when that branch loses. A "divergence" is a
 * mismatch between the code and the recorded history. The "generation" is 1 plus the number of
 * manual retries. The numbered rules are in `worker/steps/engine/README.md`.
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
  /** The attempt in which the handler runs. */
  readonly host: StepsHost;
  /** Reads and writes the records of steps. */
  readonly journal: Journal;
  readonly history: History;
  /** The start of each step's key. Empty, unless the task runs a chunk of several inputs. */
  readonly prefix: string;
  /** All requested steps by key, without races. */
  readonly steps: Map<string, Step> = new Map();
  /** The steps and races whose promises have not settled. */
  readonly open: Set<Step> = new Set();
  /** Catches unhandled rejections in branches that the handler has not awaited yet. */
  readonly looseFailures: LooseFailures;
  /** Delays events in a replay for branches that do I/O between two steps. */
  readonly late: LateBranches;
  readonly undos: Undos;
  readonly answers: SignalAnswers = new SignalAnswers(this);
  /** The answers of `ctx.since`. */
  readonly markers: SinceMarkers = new SinceMarkers(this);
  /** The recorded steps that this call has not requested so far. */
  readonly missing: MissingRecords = new MissingRecords(this);
  readonly loop: Loop = new Loop(this);
  /** Tracks the handler's reads of a map's results. */
  readonly reads: OwnReads = new OwnReads(this);
  /** The first wrong use of steps. It fails the task even if the handler has caught it. */
  misuse: StepMisusedError | undefined;
  isClosed = false;
  /** The handler has ended, and its last checks are under way. */
  hasReturned = false;
  /** The position at which the handler has returned, while that is checked for a divergence. */
  returnedAt: Position | undefined;
  /** In a strict replay: the error for the first step whose record is of another kind. */
  changedKind: ReplayDivergedError | undefined;
  /** This call has been checked for step names that change with every replay (`countLap`). */
  hasCountedLap = false;
  /** The key of the last step or race whose event the handler has received. */
  lastDelivered = "";
  /** In tests: called for each step that the handler requests. */
  onRequest: ((step: Step, input: unknown) => void) | undefined;
  readonly #root = new Scope<Step>();
  readonly #races = new Map<string, Step>();
  /** How many races with each identity have been requested. */
  readonly #raceCounts = new Map<string, number>();
  /** The keys of failed steps, by the errors that the handler has received for them. */
  readonly #stepKeyByError = new WeakMap<object, string>();
  /** Races that were delivered, and settle after the undos of their losers. */
  readonly #undoing = new Set<Step>();
  /** The handler has returned its result, so no later call runs what it still requests. */
  #isComplete = false;
  /** Created for the first step that has `formerly`. */
  #formerNames: FormerNames | undefined;
  #refusalCount = 0;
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

  /** Whether the handler has requested this step by any name, or got to the end of this race. */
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

  /** Set if the running code is inside a step's function, or inside the iterable of a map. */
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
   * Registers the step with the name `given`, and returns its promise. `nature` is its kind, with
   * the name of its task or signal in `of`. `create` builds the part that depends on the kind, and
   * checks the arguments unless a record makes them needless.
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
    // Steps cannot be nested, except that the iterable of a map may request steps.
    const enclosingStep = call && !call.isSource ? call.step : undefined;
    const misuse =
      this.#formerNames?.collision(names ?? [present]) ??
      misuseBy(present, enclosingStep, this.steps) ??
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
    // A step whose record is of another kind does nothing. A strict replay pauses for it; otherwise
    // the step fails.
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
   * Registers a race, and returns its promise. A race has no name, so its key is an `identity` that
   * is derived from its steps, plus a counter. `formerly` has the identities that the race would
   * have under each name of a renamed step; one of them is used if only it has a record.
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

  /** Registers a step that the engine requests itself, such as an undo. It belongs to no branch. */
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

  /**
   * Returns a rejected promise if the running code is in a branch that has lost its race, and so
   * may request nothing (rule 7). Returns `undefined` if the request may go ahead. Once the undos
   * run, the handler is abandoned, and gets a promise that never settles.
   */
  refusal(what: string): Promise<never> | undefined {
    if (this.undos.phase === "undo") return new Promise(() => {});
    const { closed } = this.scope;
    if (!closed) return undefined;
    // A loop that catches every error would otherwise block the process.
    this.#refusalCount += 1;
    if (this.#refusalCount > REFUSALS_MAX) return new Promise(() => {});
    const refused = Promise.reject(this.#closedError(what, closed));
    refused.catch(() => {});
    return refused;
  }

  /** Rejects and stops a step whose scope was closed. */
  abandon(step: Step): void {
    if (!this.open.delete(step) && !this.#undoing.delete(step)) return;
    const what = step.kind === "race" ? "This race" : `The step ${step.name}`;
    step.settle({ error: this.#closedError(what, step.scope.closed as Scope) });
    step.work.stop?.();
  }

  /**
   * Returns the record fields that say where in the history the handler is now:
   * - `late`: 0 if the code runs directly after an event or the handler's start, and otherwise the
   *   milliseconds since that start;
   * - `after`: the revision of the last event, if I/O may have come in between, with `ownRead` if
   *   that was only the reading of a map's results;
   * - `askedAfter`: the position of the last event;
   * - `handles`: the failed steps to which the code is responding.
   *
   * `before` is the step's earlier record. Its `late` is kept, because a replay may be quicker.
   */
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
    return [...causesOf(error)].flatMap((cause) => this.#stepKeyByError.get(cause) ?? []);
  }

  /** Tells all running functions to stop. */
  abort(reason: AbortReason): void {
    for (const step of this.open) step.work.abort?.(reason);
  }

  /**
   * Called first when the handler has returned a result or `again`. Normally returns `undefined`.
   * If the return looks like a divergence, returns a promise instead, which resolves if another
   * branch still requests the missing steps. Otherwise the loop ends the attempt.
   */
  judgeReturn(): Promise<void> | undefined {
    if (this.isClosed || this.host.cancel) return undefined;
    this.returnedAt = this.history.last;
    if (findDivergence(this)) return this.loop.untilConverged();
    this.returnedAt = undefined;
    return undefined;
  }

  /**
   * Runs the last checks after the handler has returned. `continues` says that it has asked to be
   * called again. The caller closes the workflow once it accepts the result.
   *
   * @throws StepMisusedError (`STEP_MISUSED`) if the handler has misused a step or did not await
   *   one, and the failure of a branch that it did not await.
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

  /** Notes which failed steps have ended the workflow, so that a manual retry runs them again. */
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

  /**
   * Before the task sleeps: checks for unstable step names, and notes steps that are no longer
   * skipped.
   */
  review(): void {
    if (this.undos.phase) return;
    this.misuse ??= countLap(this);
    noteResumed(this);
  }

  /** Delivers an event. Resolves when the handler has done all that follows from it. */
  deliver(step: Step, event: StepEvent): Promise<void> {
    const { result } = event;
    const error = "error" in result ? result.error : undefined;
    const isNew =
      error instanceof Object && step.kind !== "race" && !this.#stepKeyByError.has(error);
    if (isNew) this.#stepKeyByError.set(error, step.key);
    // A `catch` compares `error.step` with the step's present name. The message keeps the old one.
    if (isNew && step.renaming && error instanceof StepFailedError) {
      Object.assign(error, { step: step.renaming.name });
    }
    // A race's end continues the event by which its winner settled. So the handler is still
    // responding to the same failures.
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
      // A race settles only after its losers are undone. All other steps settle at once.
      const losersUndone = step.work.delivering?.();
      if (!losersUndone) return step.settle(result);
      step.state = { is: "closed" };
      this.#undoing.add(step);
      const resume = () => {
        // What the handler requests next responds to the race, not to the last undo (rule 10).
        if (this.history.isReacting) this.history.failures = failures;
        step.settle(result);
      };
      losersUndone.then(resume, (failure) => step.settle({ error: failure }));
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

/**
 * Counts a step's retries in earlier generations, for its record. Tries count from 1 again after a
 * manual retry, but `ctx.attempt` must keep growing, so it adds this number.
 */
function retriedBefore(
  record: StepRecord | undefined,
  current: number,
): Pick<StepRecord, "retried"> {
  const { retried: before = 0, tries = 1 } = record ?? {};
  const retried = before + (generationOf(record) < current ? Math.max(0, tries - 1) : 0);
  return retried > 0 ? { retried } : {};
}
