/**
 * `ctx.race` (rule 7). The first branch to settle is recorded as the winner, together with the
 * steps that have lost. A replay calls all branches again, and waits for that winner alone.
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
  readonly part: unknown;
  /** Named form: the scope in which its function runs. */
  readonly scope?: Scope<Step>;
  /** List form: the step that it is, if it is a bare one. */
  readonly step?: Step | undefined;
  result?: Result;
}

/** Starts the races of one call of a handler. */
export class Races {
  readonly #flow: Workflow;
  readonly #stepOf: (part: unknown) => Step | undefined;
  /** The last step that was requested, until the running code yields. */
  #recent: Step | undefined;

  constructor(flow: Workflow, stepOf: (part: unknown) => Step | undefined) {
    this.#flow = flow;
    this.#stepOf = stepOf;
  }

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
      ? functions.map(([name, run]) => this.#call(name, run))
      : (parts as unknown[]).map((part, at) => ({ name: `${at}`, part, step: this.#stepOf(part) }));
    // A race has no name of its own. The names of its steps identify it, in whatever order
    // concurrent code gets to its races.
    const steps = branches.flatMap((branch: Branch) => branch.step ?? []);
    const recent = this.#recent;
    const names = branches.map(({ name }) => name);
    const identityWith = (recentKey: string) => {
      const keys = steps.map((step) => (step === recent ? recentKey : step.key));
      return digestOf([names, keys.map(ownKey), ownKey(recentKey)]);
    };
    // Rule 18: the recent step may have had another name, and no record, when the race ended.
    const formerly = recent?.renaming?.all.map(identityWith) ?? [];
    const identity = identityWith(recent?.key ?? "");
    return flow.requestRace(identity, formerly, (step) => new RaceWork(step, branches));
  }

  #call(name: string, run: () => unknown): Branch {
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
  /** The first branch to settle, and where the handler was then. */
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

  async record(_cause: unknown, position: Position): Promise<void> {
    const { engine } = this.step;
    const { branch, at } = this.#first as { branch: Branch; at: Omit<StepFacts, "kind"> };
    this.#winner = branch;
    const losers = this.#branches.filter((each) => each !== branch);
    const result = branch.result as Result;
    const failures = "error" in result ? engine.failuresIn(result.error) : [];
    const continues = losers.some(goesOn);
    const spared = losers.filter((loser) => !loser.scope && !isCancelled(loser)).flatMap(keysIn);
    const race: RaceRecord = {
      winner: branch.name,
      lost: losers.flatMap((loser) => (loser.scope || isCancelled(loser) ? keysIn(loser) : [])),
      ...(spared.length > 0 && { spared }),
      ...(failures.length > 0 && { failures, steps: this.#branches.flatMap(keysIn) }),
      ...(continues && { continues: 1 }),
    };
    const isFirstWarning = continues && !engine.journal.hasRace(({ continues }) => continues === 1);
    // A winner without a step takes time, which no event has recorded.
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

  #settled(branch: Branch, result: Result): void {
    branch.result = result;
    if (this.#winner) {
      if (branch !== this.#winner) return;
      this.#end();
    } else {
      const { engine } = this.step;
      const at = engine.whereNow();
      // A step's event that was recorded already goes before a branch that has settled by itself.
      if (this.#first && (at.late || engine.history.followsNoStep || !this.#first.at.late)) return;
      this.#first = { branch, at };
      this.step.state = { is: "decided", isReaction: !at.late };
    }
    this.step.engine.loop.onHandlerActivity();
  }

  #recorded(stored: StoredStep): void {
    const { lost } = raceIn(stored) as RaceRecord;
    this.#stored = stored;
    for (const { scope, step } of this.#losers) {
      scope?.lose();
      if (step && lost.includes(step.key)) step.work.stop?.();
    }
    this.#end();
  }

  #end(): void {
    const { name, scope, result } = this.#winner as Branch;
    if (!this.#stored || !result) return;
    const isNamed = scope && "value" in result;
    this.step.end(this.#stored, isNamed ? { value: { name, value: result.value } } : result);
  }

  /** Every replay does this again, until it is recorded as done. */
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

/** List form: whether a loser continues that the race cannot stop. */
function goesOn({ scope, step, result }: Branch): boolean {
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
