/**
 * Implements `ctx.race` (rule 7). It has two forms:
 * - Named, `ctx.race({ paid: () => …, late: () => … })`. Each function runs in its own scope, which
 *   collects the steps that it requests. The losers' scopes are closed, so their steps reject, are
 *   cancelled, and are undone.
 * - List, `ctx.race([a, b])`. There are no scopes. A losing child task, map or callback is
 *   cancelled unless other code waits for it. Other losers continue.
 *
 * The first branch to settle makes the race `decided`. The engine then calls `record`, which stores
 * the winner and the keys of the losing steps, and `delivering`, which stops the losers before the
 * race's promise settles. A replay calls all branches again, but waits only for the recorded
 * winner. The numbered rules are in `worker/steps/engine/README.md`.
 */

import { InvalidOptionsError } from "../../../base/errors.ts";
import { publish } from "../../../base/events/events.ts";
import { digestOf } from "../../../base/values/digest.ts";
import { shown } from "../../../base/values/options.ts";
import { ownKey } from "../../../task/steps/forgotten-steps.ts";
import {
  type Position,
  type RaceRecord,
  raceIn,
  type StoredStep,
} from "../../../task/steps/step-record.ts";
import type { StepFacts } from "../engine/journal.ts";
import { runIn, type Scope, useContexts } from "../engine/scope.ts";
import type { Step, StepWork } from "../engine/step.ts";
import type { Result } from "../engine/step-state.ts";
import type { Workflow } from "../engine/workflow.ts";
import { listenTo } from "../heuristics/awaited.ts";
import { CallbackWork } from "./callback.ts";
import { cancelTasks } from "./cancel-tasks.ts";

/** How long a loser may continue with I/O of its own after the end of its handler. */
const UNWIND_MS_MAX = 60_000;

interface Branch {
  readonly name: string;
  /** The promise or value that competes. */
  readonly part: unknown;
  /** Named form: the scope in which its function runs. */
  readonly scope?: Scope<Step>;
  /** List form: the step, if `part` is directly the promise of one. */
  readonly step?: Step | undefined;
  /** Set once the branch has settled. */
  result?: Result;
}

/** Starts the races of one call of a handler. */
export class Races {
  readonly #flow: Workflow;
  readonly #stepOf: (part: unknown) => Step | undefined;
  /** The last step that was requested, until the running code yields. It helps identify a race. */
  #recent: Step | undefined;

  constructor(flow: Workflow, stepOf: (part: unknown) => Step | undefined) {
    this.#flow = flow;
    this.#stepOf = stepOf;
  }

  /** Called for every step that the handler requests. */
  saw(step: Step): void {
    const forget = () => {
      this.#recent = undefined;
    };
    if (this.#recent === undefined) queueMicrotask(forget);
    this.#recent = step;
  }

  race(parts: unknown): Promise<unknown> {
    const flow = this.#flow;
    const functions = Array.isArray(parts) ? undefined : requireBranches(parts);
    if (!functions) requireList(parts as readonly unknown[]);
    // Within the function of a step nothing is recorded, because that is never replayed.
    if (flow.call && !flow.call.isSource) return plainRace(parts as readonly unknown[], functions);
    const refused = flow.refusal("This race");
    if (refused) return refused;
    const branches = functions
      ? functions.map(([name, run]) => this.#startBranch(name, run))
      : (parts as unknown[]).map((part, at) => ({ name: `${at}`, part, step: this.#stepOf(part) }));
    // A race has no name, but a replay must find its record even if concurrent code reaches its
    // races in another order. So it is identified by a digest of its branches' names and steps'
    // keys.
    const steps = branches.flatMap((branch: Branch) => branch.step ?? []);
    const recent = this.#recent;
    const names = branches.map(({ name }) => name);
    const identityWith = (recentKey: string) => {
      const keys = steps.map((step) => (step === recent ? recentKey : step.key));
      return digestOf([names, keys.map(ownKey), ownKey(recentKey)]);
    };
    // If the recent step was renamed with `formerly` (rule 18), the race may be recorded under an
    // identity with the old name, even if that step itself has no record.
    const formerly = recent?.renaming?.all.map(identityWith) ?? [];
    const identity = identityWith(recent?.key ?? "");
    return flow.requestRace(identity, formerly, (step) => new RaceWork(step, branches));
  }

  #startBranch(name: string, run: () => unknown): Branch {
    const scope = this.#flow.branch(name);
    try {
      return { name, scope, part: runIn({ scope }, run) };
    } catch (error) {
      return { name, scope, part: Promise.reject(error) };
    }
  }
}

/** The end of a race, as an event of the history. */
class RaceWork implements StepWork {
  readonly step: Step;
  readonly kind = "race";
  readonly #branches: readonly Branch[];
  /** The first branch to settle, and where in the history the handler was then. */
  #first: { readonly branch: Branch; readonly at: Omit<StepFacts, "kind"> } | undefined;
  #winner: Branch | undefined;
  #stored: StoredStep | undefined;

  constructor(step: Step, branches: readonly Branch[]) {
    this.step = step;
    this.#branches = branches;
    const race = step.stored && raceIn(step.stored);
    this.#winner = branches.find(({ name }) => name === race?.winner);
    if (step.stored && this.#winner) this.#recorded(step.stored);
    for (const branch of branches) {
      const isGone = () => this.#winner !== undefined && this.#winner !== branch;
      listenTo(branch.part, isGone, (result) => this.#settled(branch, result));
    }
  }

  /** Stores the winner and the losers, as the event at `position` of the history. */
  async record(_cause: unknown, position: Position): Promise<void> {
    const { engine } = this.step;
    const { branch, at } = this.#first as { branch: Branch; at: Omit<StepFacts, "kind"> };
    this.#winner = branch;
    const losers = this.#branches.filter((each) => each !== branch);
    const result = branch.result as Result;
    const failures = "error" in result ? engine.failuresIn(result.error) : [];
    const continues = losers.some(keepsRunning);
    const spared = losers.filter((loser) => !loser.scope && !isCancelled(loser)).flatMap(keysIn);
    const race: RaceRecord = {
      winner: branch.name,
      lost: losers.flatMap((loser) => (loser.scope || isCancelled(loser) ? keysIn(loser) : [])),
      ...(spared.length > 0 && { spared }),
      ...(failures.length > 0 && { failures, steps: this.#branches.flatMap(keysIn) }),
      ...(continues && { continues: 1 }),
    };
    const isFirstWarning = continues && !engine.journal.hasRace(({ continues }) => continues === 1);
    // `late` means that the winner settled after the handler's own I/O, not through a step's event.
    // No event has recorded the time that this took, so the race does.
    const time = at.late ? engine.host.runtime.clock.now() : 0;
    this.#recorded(await this.step.save({ ...at, done: 1, result: race, time, position }));
    const { attempt, spec } = engine.host;
    if (isFirstWarning) publish("etask:task:loser-continues", { id: attempt.id, name: spec.name });
  }

  /** Closes the losers' scopes and undoes their steps, before the code after the race runs. */
  delivering(): Promise<void> | undefined {
    this.#closeLosers();
    const steps = this.#losers.flatMap(({ scope }) => scope?.steps ?? []);
    const { lost } = raceIn(this.#stored as StoredStep) as RaceRecord;
    return this.step.engine.undos.ofLosers(steps, lost);
  }

  #closeLosers(): void {
    const { engine } = this.step;
    for (const { scope } of this.#losers) {
      scope?.close();
      for (const step of scope?.steps ?? []) engine.abandon(step);
    }
    this.#cancelLosers(this.#stored as StoredStep);
    // A loser's later steps must reject even if the handler has ended, or its `finally` never runs.
    // So keep the async contexts, which tell a step its scope, until the losers have settled.
    const unsettled = this.#losers.filter(({ scope, result }) => scope && !result);
    if (unsettled.length === 0) return;
    const release = useContexts();
    const cancel = engine.host.runtime.clock.after(UNWIND_MS_MAX, release);
    Promise.allSettled(unsettled.map(({ part }) => part))
      .then(cancel)
      .then(release);
  }

  get winning(): Result | undefined {
    return this.#first?.branch.result;
  }

  get decidedAt(): Position | undefined {
    return this.#first?.at.askedAfter;
  }

  get #losers(): readonly Branch[] {
    return this.#branches.filter((branch) => branch !== this.#winner);
  }

  /** Called when a branch settles. In a replay, the winner is known already. */
  #settled(branch: Branch, result: Result): void {
    branch.result = result;
    if (this.#winner) {
      if (branch !== this.#winner) return;
      this.#end();
    } else {
      const { engine } = this.step;
      const at = engine.whereNow();
      // The first branch stays first, with one exception: if it settled by itself and is not
      // recorded yet, a branch that settles through a step's recorded event goes before it.
      if (this.#first && (at.late || engine.history.followsNoStep || !this.#first.at.late)) return;
      this.#first = { branch, at };
      this.step.state = { is: "decided", isReaction: !at.late };
    }
    this.step.engine.loop.onHandlerActivity();
  }

  /**
   * Applies the race's record: marks the losers' scopes as lost, and stops the bare steps that it
   * lists in `lost`.
   */
  #recorded(stored: StoredStep): void {
    const { lost } = raceIn(stored) as RaceRecord;
    this.#stored = stored;
    for (const { scope, step } of this.#losers) {
      scope?.lose();
      if (step && lost.includes(step.key)) step.work.stop?.();
    }
    this.#end();
  }

  /** Ends the race, once it is recorded and its winner has settled. */
  #end(): void {
    const { name, scope, result } = this.#winner as Branch;
    if (!this.#stored || !result) return;
    const isNamed = scope && "value" in result;
    this.step.end(this.#stored, isNamed ? { value: { name, value: result.value } } : result);
  }

  /**
   * Cancels the losers' child tasks. Every replay does this again, until it is recorded as done.
   */
  #cancelLosers(stored: StoredStep): void {
    const { engine, key } = this.step;
    const race = raceIn(stored) as RaceRecord;
    const keys = race.cancelled ? [] : race.lost.filter((each) => engine.journal.mayRun(each));
    if (keys.length === 0 || engine.host.isDry) return;
    engine.loop.during(async () => {
      await cancelTasks(engine, keys);
      const { at: _at, fence: _fence, ...facts } = stored.record;
      if (!engine.isClosed)
        engine.journal.note(key, { ...facts, result: { ...race, cancelled: 1 } });
    });
  }
}

function keysIn({ scope, step }: Branch): string[] {
  return (scope?.steps ?? (step ? [step] : [])).flatMap(({ keys }) => keys);
}

/** List form: a bare task, map or callback is cancelled, unless other code waits for it. */
function isCancelled({ step }: Branch): boolean {
  const hasTasks = step?.kind === "task" || step?.kind === "tasks";
  if (!step || !(hasTasks || step.work instanceof CallbackWork)) return false;
  return step.state.is !== "closed" && step.interest !== "awaited" && !step.isInput;
}

/** List form: whether a loser keeps running, as a `ctx.step` or a foreign promise does. */
function keepsRunning({ scope, step, result }: Branch): boolean {
  return !scope && !result && (!step || step.kind === "function");
}

function plainRace(parts: readonly unknown[], functions: [string, () => unknown][] | undefined) {
  return Promise.race(
    functions?.map(async ([name, run]) => ({ name, value: await run() })) ?? parts,
  );
}

const USAGE = "as in ctx.race({ paid: () => ctx.waitFor(paid), late: () => ctx.sleep(…) })";

function requireBranches(parts: unknown): [string, () => unknown][] {
  const branches = parts instanceof Promise ? [] : Object.entries(Object(parts));
  if (typeof parts !== "object" || branches.length === 0) {
    const got = parts?.constructor === Object ? "an empty object" : shown(parts);
    throw new InvalidOptionsError(`ctx.race takes named functions, ${USAGE}; got ${got}.`);
  }
  for (const [name, run] of branches) {
    if (typeof run === "function") continue;
    throw new InvalidOptionsError(
      `The branch ${name} of ctx.race must be a function, so that the race owns its steps; got ` +
        `${run instanceof Promise ? "a promise" : shown(run)}. Write ${name}: () => ….`,
    );
  }
  return branches as [string, () => unknown][];
}

function requireList(parts: readonly unknown[]): void {
  if (parts.length === 0) {
    throw new InvalidOptionsError("ctx.race was given an empty list, so the race could never end.");
  }
  // A function would win at once without being called.
  const index = parts.findIndex((part) => typeof part === "function");
  if (index < 0) return;
  throw new InvalidOptionsError(
    `Part ${index} of the list passed to ctx.race is a function. Give the branches names, ${USAGE}.`,
  );
}
