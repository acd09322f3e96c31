/**
 * Decides a `ctx.race` whose branches have started (`race.ts`), and stops its losers.
 *
 * 1. The first branch to settle makes the race `decided`.
 * 2. The engine calls `record`, which stores the winner and the keys of the losing steps.
 * 3. The race ends, once it is recorded and its winner has settled.
 * 4. The engine calls `onDeliver`, which stops the losers before the race's promise settles.
 *
 * A replay calls all branches again, but has the record from the start. So it skips 1 and 2, and
 * waits only for the recorded winner.
 */

import { publish } from "../../../base/events/events.ts";
import type { Position, RaceRecord, StoredStep } from "../../../task/steps/step-record.ts";
import { raceIn } from "../../../task/steps/step-record.ts";
import type { StepFields } from "../engine/journal.ts";
import type { Scope } from "../engine/scope.ts";
import type { Step, StepWork } from "../engine/step.ts";
import type { Result } from "../engine/step-state.ts";
import { listenTo } from "../heuristics/awaited.ts";
import { CallbackWork } from "./callback.ts";
import { cancelTasks } from "./cancel-tasks.ts";

/** One competitor in a race. */
export interface Branch {
  readonly name: string;
  /** The promise or plain value that competes. */
  readonly value: unknown;
  /** Named form: the scope in which its function runs. */
  readonly scope?: Scope<Step>;
  /** List form: the step, if `value` is directly the promise of one. */
  readonly step?: Step | undefined;
  result?: Result;
}

/** The branch that is about to win, and where in the history the handler was when it settled. */
interface Leader {
  readonly branch: Branch;
  readonly where: Omit<StepFields, "kind">;
}

/** The end of a race, as an event of the history. */
export class RaceWork implements StepWork {
  readonly step: Step;
  readonly kind = "race";
  readonly #branches: readonly Branch[];
  /** May still be overtaken, until `record` makes it the winner. */
  #leader: Leader | undefined;
  #winner: Branch | undefined;
  #stored: StoredStep | undefined;

  constructor(step: Step, branches: readonly Branch[]) {
    this.step = step;
    this.#branches = branches;
    const race = step.stored && raceIn(step.stored);
    this.#winner = branches.find(({ name }) => name === race?.winner);
    if (step.stored && this.#winner) this.#applyRecord(step.stored);
    for (const branch of branches) {
      const hasLost = () => this.#winner !== undefined && this.#winner !== branch;
      listenTo(branch.value, hasLost, (result) => this.#onSettled(branch, result));
    }
  }

  get winningResult(): Result | undefined {
    return this.#leader?.branch.result;
  }

  get decidedAt(): Position | undefined {
    return this.#leader?.where.askedAfter;
  }

  async record(_cause: unknown, position: Position): Promise<void> {
    const { engine } = this.step;
    const { attempt, spec, runtime } = engine.host;
    const { branch, where } = this.#leader as Leader;
    this.#winner = branch;
    const losers = this.#losers;
    const result = branch.result as Result;
    const failures = "error" in result ? engine.failuresIn(result.error) : [];
    const notStopped = losers.filter((loser) => !mustStop(loser)).flatMap(stepKeysOf);
    const isLoserRunning = losers.some(keepsRunning);
    const race: RaceRecord = {
      winner: branch.name,
      lost: losers.filter(mustStop).flatMap(stepKeysOf),
      ...(notStopped.length > 0 && { spared: notStopped }),
      // A manual retry that repeats such a failure lets all these steps race again.
      ...(failures.length > 0 && { failures, steps: this.#branches.flatMap(stepKeysOf) }),
      ...(isLoserRunning && { continues: 1 }),
    };
    // Warn of a loser that keeps running, once for each workflow.
    const mustWarn = isLoserRunning && !engine.journal.hasRace(({ continues }) => continues === 1);
    // `late` means that the winner settled after the handler's own I/O, not through a step's event.
    // No event has recorded the time that this took, so the race does.
    const time = where.late ? runtime.clock.now() : 0;
    this.#applyRecord(await this.step.save({ ...where, done: 1, result: race, time, position }));
    if (mustWarn) publish("etask:task:loser-continues", { id: attempt.id, name: spec.name });
  }

  /** Closes the losers' scopes and undoes their steps, before the code after the race runs. */
  onDeliver(): Promise<void> | undefined {
    const { engine } = this.step;
    const stored = this.#stored as StoredStep;
    const race = raceIn(stored) as RaceRecord;
    for (const { scope } of this.#losers) {
      scope?.close();
      for (const step of scope?.steps ?? []) engine.abandon(step);
    }
    this.#cancelLosingTasks(stored, race);
    const steps = this.#losers.flatMap(({ scope }) => scope?.steps ?? []);
    return engine.undos.undoLosers(steps, race.lost);
  }

  get #losers(): readonly Branch[] {
    return this.#branches.filter((branch) => branch !== this.#winner);
  }

  #onSettled(branch: Branch, result: Result): void {
    const { engine } = this.step;
    branch.result = result;
    if (this.#winner) {
      if (branch !== this.#winner) return;
      this.#endIfReady();
    } else {
      const where = engine.whereNow();
      // Suppose that branch A returns after a `fetch` outside of any step. Before that is recorded,
      // branch B settles because its sleep has ended. That end is in the history already, while A's
      // is not, so B overtakes A. In all other cases, the first branch stays first.
      const isSettledByStep = !where.late && !engine.history.followsIoRace;
      const overtakes = isSettledByStep && this.#leader?.where.late;
      if (this.#leader && !overtakes) return;
      this.#leader = { branch, where };
      this.step.state = { is: "decided", isReaction: !where.late };
    }
    engine.loop.onHandlerActivity();
  }

  /** Marks the losers' scopes as lost, or in the list form stops the steps in `lost`. */
  #applyRecord(stored: StoredStep): void {
    const { lost } = raceIn(stored) as RaceRecord;
    this.#stored = stored;
    for (const { scope, step } of this.#losers) {
      scope?.lose();
      if (step && lost.includes(step.key)) step.work.stop?.();
    }
    this.#endIfReady();
  }

  #endIfReady(): void {
    const { name, scope, result } = this.#winner as Branch;
    if (!this.#stored || !result) return;
    const isNamedValue = scope && "value" in result;
    this.step.end(this.#stored, isNamedValue ? { value: { name, value: result.value } } : result);
  }

  /** Every replay does this again, until the race's record says `cancelled`. */
  #cancelLosingTasks(stored: StoredStep, race: RaceRecord): void {
    const { engine, key } = this.step;
    const keys = race.cancelled
      ? []
      : race.lost.filter((each) => engine.journal.mayHaveOpenTasks(each));
    if (keys.length === 0 || engine.host.isDry) return;
    engine.loop.runInBackground(async () => {
      await cancelTasks(engine, keys);
      if (engine.isClosed) return;
      const { at: _at, fence: _fence, ...fields } = stored.record;
      engine.journal.writeLater(key, { ...fields, result: { ...race, cancelled: 1 } });
    });
  }
}

function stepKeysOf({ scope, step }: Branch): string[] {
  return (scope?.steps ?? (step ? [step] : [])).flatMap(({ keys }) => keys);
}

/** A named loser always stops. In a list, a task, map or callback does, unless code needs it. */
function mustStop({ scope, step }: Branch): boolean {
  if (!step) return scope !== undefined;
  const canStop = ["task", "tasks"].includes(step.kind) || step.work instanceof CallbackWork;
  return canStop && step.state.is !== "closed" && step.interest !== "awaited" && !step.isInput;
}

/** List form: whether a loser keeps running, as a `ctx.step` or a foreign promise does. */
function keepsRunning({ scope, step, result }: Branch): boolean {
  return !scope && !result && (!step || step.kind === "function");
}
