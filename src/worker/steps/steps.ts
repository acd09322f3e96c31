/**
 * The steps of one attempt: what its handler asks for with `ctx.step`, `ctx.run` and the others.
 *
 * Each attempt calls the handler from its beginning (a replay), and it repeats what is done already
 * until it reaches something new. So that it decides as before, however it combines its promises,
 * results are delivered in the order of their revisions, one at a time: the earliest of all steps
 * that it has asked for; then the handler runs until it can go no further; then the next. Before a
 * delivery, all other steps that it waits for are checked as of that revision or later, so that no
 * earlier result can turn up afterwards.
 *
 * When no more results are known, no function runs and the code waits for a step, the handler rests
 * (`rest.ts`). If nothing moves for a while, the task falls asleep (`broker/moves/asleep.ts`) and
 * its handler is abandoned: its promises are never settled, so no `catch` sees a sleep.
 *
 * If the process dies, another attempt continues from the records. An attempt that has lost its
 * task can neither record nor start anything, because all of its writes are guarded by its fence.
 */

import { onAbort } from "../../base/aborted.ts";
import { nextTurn } from "../../base/clock.ts";
import { createDeferred } from "../../base/deferred.ts";
import { inLanes } from "../../base/lanes.ts";
import { Wakeup } from "../../base/wakeup.ts";
import type { Outcome } from "../../broker/moves/finish.ts";
import { untilAnswered } from "../../coordination/until-answered.ts";
import type { Write } from "../../store/part.ts";
import type { Entry, Revision } from "../../store/store.ts";
import type { Remembered } from "../../task/step-record.ts";
import { requireStepName, type StepMisusedError, type TaskSteps } from "../../task/steps.ts";
import { Asked, firstOf, type StepWork } from "./asked.ts";
import { AskedSteps } from "./asked-steps.ts";
import { CANCELLED, Cancellation } from "./cancellation.ts";
import { Listening } from "./listening.ts";
import { LooseFailures } from "./loose-failures.ts";
import { misuseBy } from "./misuse.ts";
import { PassedBy } from "./passed-by.ts";
import { ReplayOrder } from "./replay-order.ts";
import { HandlerRest } from "./rest.ts";
import { RunningWork } from "./running-work.ts";
import { fitted, planSleep } from "./sleep-plan.ts";
import { fitSleep, startTasks } from "./start-tasks.ts";
import type {
  JudgeStep,
  StepDesk,
  StepFacts,
  StepsHost,
  StepsWorld,
  WantedTask,
} from "./step-desk.ts";
import { type StateRead, StepMemory } from "./step-memory.ts";
import { stepMethods } from "./step-methods.ts";
import { StepNotes } from "./step-notes.ts";
import { StepProgress } from "./step-progress.ts";
import { StepWriter } from "./step-writer.ts";
import { callStep, stepAround } from "./within-step.ts";

/** Runs the steps of one attempt. */
export class Steps implements StepDesk {
  readonly with: StepsWorld;
  readonly host: StepsHost;
  readonly judge: JudgeStep;
  readonly generation: number;
  readonly writer: StepWriter;
  /** Further writes at the end of the attempt, whatever ends it. */
  keeps: () => readonly Write[] = () => [];
  /** Replaces the outcome if the attempt is ended while its handler runs. */
  cut: (outcome: Outcome) => Outcome = (outcome) => outcome;
  readonly #memory: StepMemory;
  readonly #passed: PassedBy;
  /** What the handler has asked for and received so far. */
  readonly order: ReplayOrder;
  readonly #rest: HandlerRest;
  readonly #listening: Listening;
  readonly cancellation: Cancellation;
  readonly #notes: StepNotes;
  readonly #progress: StepProgress;
  readonly #asked = new AskedSteps();
  readonly #work: RunningWork;
  readonly #failures: LooseFailures;
  /** The names of its steps begin with this. */
  #prefix = "";
  #methods: TaskSteps | undefined;
  readonly #stirred = new Wakeup();
  readonly #wanted = new Set<WantedTask>();
  #driving = false;
  /** The code can go no further by itself. */
  #stands = false;
  #misuse: StepMisusedError | undefined;
  #end: Outcome | undefined;
  #closed = false;
  readonly #left = createDeferred<void>();

  constructor(world: StepsWorld, host: StepsHost, judge: JudgeStep) {
    this.with = world;
    this.host = host;
    this.judge = judge;
    this.generation = host.attempt.state.generation ?? 1;
    this.#failures = new LooseFailures(host.attempt);
    this.#memory = new StepMemory(world, host);
    this.#passed = new PassedBy(world, host, this.#memory);
    this.order = new ReplayOrder(world, host, this.#memory, this.#passed);
    this.#rest = new HandlerRest(world, host, () => this.#stirred.ring());
    this.#listening = new Listening(this, this.#stirred);
    this.cancellation = new Cancellation(host);
    this.writer = new StepWriter(world, host, this.cancellation);
    this.#notes = new StepNotes(this, this.#memory, this.writer);
    this.#progress = new StepProgress(world, host);
    const failed = (error: unknown) => this.#closed || this.endBy(judge(error, 1, undefined));
    this.#work = new RunningWork(failed, () => this.#ring());
    onAbort(host.signal, () => this.#stirred.ring());
  }

  /** The methods of `ctx` for steps. */
  get methods(): TaskSteps {
    this.#methods ??= this.#failures.watch(stepMethods(this, this.#asked.byName));
    return this.#methods;
  }

  /** The first error for wrong use of steps, even if the handler has caught it. */
  get misuse(): StepMisusedError | undefined {
    // In a chunk, each input is judged by itself.
    return this.#prefix === "" ? this.#misuse : undefined;
  }

  /**
   * Called when the handler has returned; in a chunk, for each input.
   *
   * @throws StepMisusedError (`STEP_MISUSED`) if it has misused a step or did not wait for one.
   */
  returned(): void {
    if (this.#misuse) throw this.#misuse;
    this.#asked.requireAwaited(this.#prefix);
    this.#passed.look(this.#asked.byName, this.#prefix, true);
  }

  /** The attempt is over. */
  get isClosed(): boolean {
    return this.#closed;
  }

  asked(name: string): Asked | undefined {
    return this.#asked.byName.get(name);
  }

  /** Called at the handler's end. Rejects with the failure of a branch it did not wait for. */
  heardAll(): Promise<void> {
    return this.#failures.requireNone(this.with.world.clock);
  }

  /** Resolves when the attempt is over and its handler waits for a step, so it never continues. */
  get left(): Promise<void> {
    return this.#left.promise;
  }

  /** Whether the handler waits for a step, and no function of one runs. */
  get rests(): boolean {
    return !this.#work.isBusy && this.#asked.open.some(({ awaited }) => awaited);
  }

  /** Whether functions of steps are still running after the end of the attempt. */
  get leavesFunctions(): boolean {
    return this.#closed && this.#work.isBusy;
  }

  /**
   * Ends the attempt: nothing more is started or delivered. Resolves when no write is under way, to
   * whether all steps and their tasks have ended.
   */
  async close(): Promise<boolean> {
    this.#failures.close(this.#closed);
    this.#closed = true;
    this.#rest.close();
    this.#ring();
    await this.writer.idle();
    return this.#memory.isRead && this.#asked.areOver(this.#memory.steps.keys());
  }

  remembered = (name: string): Remembered | undefined => this.#memory.of(name);
  wrote = (name: string, revision: Revision): void => this.#memory.wrote(name, revision);

  recordWrite = (name: string, facts: StepFacts): Write => this.#notes.write(name, facts);
  remember = (name: string, facts: StepFacts, also: readonly Write[] = []): Promise<Revision> =>
    this.#notes.remember(name, facts, also);

  during = (work: () => Promise<void>): void => {
    if (!this.#closed) this.#work.run(work);
  };

  enter = async <Out>(name: string, work: () => Out | Promise<Out>): Promise<Out> => {
    if (this.#rest.isOn && !(await this.#rest.over())) return this.leave({ kind: "released" });
    return this.cancellation.isKnown ? this.#work.abandon() : callStep(this, name, work);
  };

  endBy = (outcome: Outcome): void => {
    this.#end ??= outcome;
  };

  want = (task: WantedTask): void => {
    this.#wanted.add(task);
  };

  start = async (tasks: readonly WantedTask[]): Promise<void> => {
    const { world, giveUp } = this.with;
    await untilAnswered(() => this.#memory.readBell(), world, giveUp);
    if (!this.cancellation.isKnown) await startTasks(this, this.writer, tasks);
  };

  claim = (mail: Entry): boolean => this.#asked.claim(mail);

  stateOf = (id: string): Promise<StateRead> => this.#memory.stateOf(id);

  /** Reads the records of earlier attempts; the handler is called after that. */
  async recallAll(): Promise<void> {
    await this.#memory.read();
    this.order.begin();
  }

  /** Called before the handler gets the next input of a chunk, for which it has other steps. */
  nextInput(index: number): void {
    this.#prefix = `${index}.`;
    this.order.begin(this.#prefix);
    this.#misuse = undefined;
    this.#asked.forgetEnded();
  }

  /** The record of a step that the handler did not ask for. */
  async recall(name: string): Promise<Remembered | undefined> {
    await this.#memory.read();
    return this.#memory.of(name);
  }

  /** Records that are written with the outcome of the attempt. */
  get lastWrites(): readonly Write[] {
    return [...this.keeps(), ...this.#passed.writes];
  }

  /** Ends the attempt and abandons its handler. */
  leave(outcome: Outcome): Promise<never> {
    this.#closed = true;
    this.cut = (own) => own;
    this.host.leave(outcome);
    return new Promise(() => {});
  }

  /**
   * Accepts a step that the handler asks for.
   *
   * @throws StepMisusedError (`STEP_MISUSED`) if it is not allowed.
   */
  ask<Out>(given: string, workOf: (asked: Asked) => StepWork): Promise<Out> {
    const name = `${this.#prefix}${requireStepName(given)}`;
    const before = this.#memory.ofInput(this.#prefix);
    const misuse = misuseBy(name, stepAround(this), this.#asked.byName, before);
    if (misuse) {
      this.#misuse ??= misuse;
      this.#ring();
      throw misuse;
    }
    if (this.#closed) this.#rest.leftBehind(this.order.movedAt);
    const at = this.order.asks(name);
    const asked = new Asked(name, at, workOf, () => this.#ring(), this.#failures);
    this.#asked.byName.set(name, asked);
    // The attempt is over, so the step never starts and its promise never settles.
    if (this.#closed) return asked.promise as Promise<Out>;
    this.#stirred.ring();
    if (!this.#driving) this.#drive();
    return asked.promise as Promise<Out>;
  }

  /** Wakes the loop. After the end of the attempt, checks whether its handler waits for a step. */
  #ring(): void {
    this.#stirred.ring();
    if (this.#closed && this.rests) this.#left.resolve();
  }

  async #drive(): Promise<void> {
    this.#driving = true;
    const { world, giveUp } = this.with;
    try {
      await this.#memory.read();
      while (await untilAnswered(() => this.#goOn(), world, giveUp));
    } catch (error) {
      if (!this.#closed) this.host.leave(this.judge(error, 1, undefined));
    }
  }

  /** Does the next thing that is due. Returns whether there may be more. */
  async #goOn(): Promise<boolean> {
    // Lets the code run until it can go no further.
    if (!this.#stands) await nextTurn(this.with.world.clock);
    this.#stands = false;
    if (this.#closed) return false;
    // The worker has stopped, so every wait below would return at once.
    if (this.with.giveUp.aborted) return this.#leave({ kind: "released" });
    if (this.misuse) return this.#leave(this.judge(this.misuse, 1, undefined));
    const { open } = this.#asked;
    this.#driving = open.length > 0;
    if (!this.#driving) return false;
    if (this.cancellation.isKnown) return this.#windDown(open);
    for (const each of open) each.begin(this.#memory.of(each.name));
    // A task that falls asleep at once records its waits with that.
    if (this.with.patienceMs > 0 || this.#work.isBusy) this.#notes.waits(open);
    if (this.writer.busy) {
      await this.writer.idle();
      return true;
    }
    const first = firstOf(open);
    const behind = open.filter((each) => each.isBehind(first));
    const { world, giveUp } = this.with;
    // Retried separately: one that has looked must not do so again because another one failed.
    const look = (each: Asked) => untilAnswered(() => each.look(), world, giveUp);
    if (behind.length > 0) {
      await inLanes(behind, look);
      return true;
    }
    const heldMs = first ? this.order.holds(first.revision ?? 0, this.#asked.byName) : 0;
    return !first || heldMs > 0 ? this.#wait(open, heldMs) : this.#deliver(first);
  }

  /** Does the next thing that is due after a cancel. */
  async #windDown(open: readonly Asked[]): Promise<boolean> {
    const ran = this.cancellation.deliverable(open);
    if (ran) return this.#deliver(ran);
    if (!this.#work.isBusy && open.some(({ isWanted }) => isWanted)) return this.#leave(CANCELLED);
    this.cancellation.stopTasks(open);
    await this.#stirred.wait(this.with.giveUp);
    return true;
  }

  async #deliver(step: Asked): Promise<boolean> {
    if (!(await this.#rest.over())) return this.#leave({ kind: "released" });
    await this.order.tell(() => this.#settle(step));
    this.#stands = true;
    return true;
  }

  #settle(step: Asked): Revision {
    if (!this.#closed) {
      this.#misuse ??= step.misuse;
      this.host.delivers();
      step.settle();
    }
    return step.revision ?? 0;
  }

  /** Called if there is no new result, or only one that must not be delivered yet. */
  async #wait(open: readonly Asked[], heldMs: number): Promise<boolean> {
    const awaited = open.filter((each) => each.isWanted);
    const goesOn = heldMs > 0 || this.#work.isBusy || awaited.length === 0;
    // Before the task sleeps, its handler must have asked for all steps that it is to sleep on.
    const sleeps = !goesOn && !this.#end;
    const ms = sleeps ? this.order.holds(Number.POSITIVE_INFINITY, this.#asked.byName) : heldMs;
    const restMs = sleeps && ms === 0 ? this.#rest.leftMs(this.order.movedAt) : 0;
    if (restMs > 0) this.#rest.begin();
    const busy = goesOn || ms > 0 || restMs > 0;
    const wanted = [...this.#wanted];
    if (wanted.length > 0 && (busy || !fitSleep(wanted))) {
      this.#wanted.clear();
      await this.start(wanted);
      return true;
    }
    if (busy) {
      const tellMs = await this.#progress.awake(this.#asked.byName.values());
      await this.#listening.wait(open, { heldMs: ms, restMs, tellMs });
      return true;
    }
    if (this.#rest.endsWithLook()) {
      for (const each of open) each.lookAgain();
      return true;
    }
    // An attempt that ends early has not waited for its late branches, so it cannot miss a step.
    const misuse = !this.#end && this.#passed.look(this.#asked.byName, this.#prefix, false);
    if (misuse) return this.#leave(this.judge(misuse, 1, undefined));
    const outcome = this.#end ?? (await this.#sleep(open));
    // A branch has asked for a step while the sleep was planned without it.
    if (this.#asked.open.length > open.length) this.#rest.leftBehind(this.order.movedAt);
    return this.#leave(outcome);
  }

  /** Ends the attempt, unless it is over. */
  #leave(outcome: Outcome): false {
    if (!this.#closed) {
      this.#closed = true;
      this.host.leave(outcome);
    }
    return false;
  }

  async #sleep(open: readonly Asked[]): Promise<Outcome> {
    const { attempt } = this.host;
    const plan = await planSleep(open, attempt, this.with.world, () => this.#memory.readBell());
    const share = await this.#progress.asleep(this.#asked.byName.values());
    return { ...(await fitted(plan.outcome, this.writer)), ...share };
  }
}
