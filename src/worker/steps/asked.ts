import { AsyncResource } from "node:async_hooks";
import { createDeferred, type Deferred } from "../../base/deferred.ts";
import type { Revision } from "../../store/store.ts";
import { StoreError } from "../../store/store-errors.ts";
import type { Remembered, StepKind, StepRecord } from "../../task/step-record.ts";
import { StepMisusedError } from "../../task/steps.ts";
import type { LooseFailures } from "./loose-failures.ts";
import { changed, type StepNature } from "./misuse.ts";
import type { AskedAt } from "./replay-order.ts";
import type { SleepPlan } from "./sleep-plan.ts";
import type { StepFacts } from "./step-desk.ts";
import { hear, Listeners, tellingPromise } from "./telling-promise.ts";

/** Value of `lookedAt` while the step is being worked on, so that it is not looked at. */
export const NOT_BEGUN: number = Number.MAX_SAFE_INTEGER;

const NONE: readonly never[] = [];

/**
 * The step whose end wakes the task: this one; another one, if the handler needs all of several; or
 * none, if the handler is not waiting for this one.
 */
export type Wakes = "own" | "another" | "none";

/** Number of tasks in a step, where a function counts as one, and how many of them have ended. */
export interface StepTally {
  /** `Infinity` while unknown. */
  readonly known: number;
  readonly ended: number;
}

/** Implements one kind of step. */
export interface StepWork {
  readonly nature: StepNature;
  /** Continues from the step's record, if there is one. */
  begin(remembered: Remembered | undefined): void;
  /** Reads what has happened to the step outside this attempt. */
  look?(): Promise<void>;
  /**
   * The record of a step that waits for a time or a signal, the first time that this is called
   * before the wait ends. It shows what the task waits for, and keeps the time if the worker dies.
   */
  unnoted?(): StepFacts | undefined;
  /** When looking at it gives a result although nothing has happened. */
  readonly until?: number | undefined;
  /** The keys that show when something happens to the step outside this attempt. */
  news?(): readonly string[];
  /** Looking consumes a signal, so the handler must have received all known results first. */
  readonly takes?: true;
  /** Adds to the plan what wakes the task, and what starts or is recorded when it falls asleep. */
  sleepOn(plan: SleepPlan, wakes: Wakes): void;
  /** Some of its tasks may still run although it has a result. */
  readonly leavesTasks?: boolean;
  /** Ends what still runs, because the handler no longer waits for the step. */
  giveUp?(): void;
  /** Only for steps that consist of many tasks. */
  readonly tally?: StepTally;
}

/**
 * A step requested by the handler. Its result has a revision, so that results are delivered in the
 * same order in every attempt.
 */
export class Asked {
  readonly name: string;
  readonly at: AskedAt;
  readonly promise: Promise<unknown>;
  /** The handler waits for it, or has done so. */
  awaited = false;
  /** Its result is the input of another step. */
  used = false;
  /** Its result was delivered to the handler. */
  settled = false;
  /** Its known result is a failure. */
  hasFailed = false;
  /** Revision as of which it had no result yet; 0: it must be looked at. */
  lookedAt: Revision = 0;
  /** Identifies the `ctx.all` that needs it together with other steps. */
  together: object | undefined;
  readonly #result: Deferred<unknown> = createDeferred();
  /** Code that waits for it, or for a `ctx.all` that contains it. */
  readonly #listeners = new Set<Listeners>();
  readonly #around = new AsyncResource("etask.step");
  readonly #work: StepWork;
  readonly #stirred: () => void;
  readonly #failures: LooseFailures;
  #begun = false;
  #known: { readonly revision: Revision; readonly settle: () => void } | undefined;
  /** Why it is not a valid step; the handler receives this error. */
  misuse: StepMisusedError | undefined;

  constructor(
    name: string,
    at: AskedAt,
    workOf: (asked: Asked) => StepWork,
    stirred: () => void,
    failures: LooseFailures,
  ) {
    this.name = name;
    this.at = at;
    this.#stirred = stirred;
    this.#failures = failures;
    const own = new Listeners(() => this.awaitedBy(own));
    this.promise = tellingPromise(this.#result.promise, own);
    this.#work = workOf(this);
  }

  /** Called when code starts to wait for it. */
  awaitedBy(listeners: Listeners): void {
    this.#listeners.add(listeners);
    this.awaited = true;
    // Earlier looks took nothing, because no code was waiting.
    if (this.#work.takes) this.lookAgain();
    this.#stirred();
  }

  /** Whether code waits for it now. A step that lost one race may be in the next one. */
  get isWanted(): boolean {
    return [...this.#listeners].some((listeners) => !listeners.isGone);
  }

  /** Revision of its result; `undefined` if none is known. */
  get revision(): Revision | undefined {
    return this.#known?.revision;
  }

  /**
   * Whether it and all of its tasks have ended. A result without a revision is not recorded, and
   * says nothing about tasks that were started before.
   */
  get isOver(): boolean {
    return (this.revision ?? 0) > 0 && !this.#work.leavesTasks;
  }

  /** Its progress; for many tasks, as of the last look. */
  get tally(): StepTally & { readonly isMany: boolean } {
    const many = this.#work.tally;
    return { known: 1, ended: this.#known ? 1 : 0, ...many, isMany: many !== undefined };
  }

  get kind(): StepKind {
    return this.#work.nature.kind;
  }

  /** Fields that all of its records have. */
  get facts(): Partial<StepRecord> {
    const { of } = this.#work.nature;
    // Usually the step has the name of its task or signal.
    return { ...this.at.lateness, ...(of !== undefined && of !== this.name && { of }) };
  }

  /** Starts the step; later calls do nothing. */
  begin(remembered: Remembered | undefined): void {
    if (this.#begun) return;
    this.#begun = true;
    const misuse = remembered && changed(this.name, remembered, this.#work.nature);
    if (misuse) {
      this.reject(0, misuse);
      return;
    }
    // Runs in the async context in which the handler asked for it, so that traces work.
    this.#around.runInAsyncScope(() => this.#work.begin(remembered));
  }

  /** Whether it may have a result from before `first` that is not known here yet. */
  isBehind(first: Asked | undefined): boolean {
    if (this.#work.look === undefined || this.#known) return false;
    return this.lookedAt < (first?.revision ?? 1) && !(first && this.#work.takes);
  }

  /** See {@link StepWork.unnoted}. */
  unnoted(): StepFacts | undefined {
    return this.#known ? undefined : this.#work.unnoted?.();
  }

  /** See {@link StepWork.until}. */
  get until(): number | undefined {
    return this.#known ? undefined : this.#work.until;
  }

  /** See {@link StepWork.news}; none while the step is worked on here. */
  news(): readonly string[] {
    const isOpen = !this.#known && this.lookedAt < NOT_BEGUN;
    return (isOpen && this.#work.news?.()) || NONE;
  }

  /** Marks the last look as outdated. */
  lookAgain(): void {
    if (this.lookedAt < NOT_BEGUN) this.lookedAt = 0;
  }

  async look(): Promise<void> {
    await this.#work.look?.();
  }

  /** Called when it has lost a race. Does nothing while other code waits for it. */
  lost(): void {
    if (!this.settled && !this.isWanted) this.giveUp();
  }

  /** See {@link StepWork.giveUp}. */
  giveUp(): void {
    this.#work.giveUp?.();
  }

  sleepOn(plan: SleepPlan, wakes: Wakes): void {
    this.#work.sleepOn(plan, wakes);
  }

  /** Notes that it succeeded at `revision`. */
  resolve(revision: Revision, value: unknown): void {
    this.#known ??= { revision, settle: () => this.#result.resolve(value) };
  }

  /** Notes that it failed at `revision`. */
  reject(revision: Revision, error: unknown): void {
    if (this.#known) return;
    this.hasFailed = true;
    if (error instanceof StepMisusedError) this.misuse = error;
    const settle = () => {
      this.#failures.gives(error);
      this.#result.reject(error);
    };
    this.#known = { revision, settle };
  }

  /**
   * Notes that it cannot start.
   *
   * @throws the error if it comes from the store, because a replay might not get the same one.
   */
  refuse(error: unknown): void {
    if (error instanceof StoreError) throw error;
    this.reject(0, error);
  }

  /** Calls one of them on delivery of the result; this does not count as waiting for the step. */
  handsTo(take: (value: unknown) => void, refuse: (error: unknown) => void): void {
    hear(this.promise, take, refuse);
  }

  /** Delivers the known result to the handler. */
  settle(): void {
    this.settled = true;
    this.#known?.settle();
  }
}

/** The step with the earliest result; if several have the same revision, the first by name. */
export function firstOf(open: readonly Asked[]): Asked | undefined {
  let first: Asked | undefined;
  for (const each of open) {
    if (each.revision === undefined) continue;
    const before = first?.revision ?? Number.POSITIVE_INFINITY;
    if (each.revision < before || (each.revision === before && each.name < (first?.name ?? ""))) {
      first = each;
    }
  }
  return first;
}
