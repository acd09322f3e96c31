/** What a handler waits for. The same description serves while it is awake and while it sleeps. */

import { firstFew } from "../../../base/text/first-few.ts";
import type { Random } from "../../../base/values/random.ts";
import type { Sleep, StepStart } from "../../../broker/moves/asleep.ts";
import { keyUnchanged } from "../../../store/part.ts";
import type { Revision } from "../../../store/store.ts";
import { taskKey } from "../../../task/keys/keyspace.ts";
import type { AwakeRecord } from "../../../task/records/entry-records.ts";
import type { FailingStep, NextStep } from "../../../task/records/records.ts";
import type { StepKind } from "../../../task/steps/step-record.ts";
import type { Interest, StepState } from "./step-state.ts";

/** Most tasks whose ends are watched. With more, the steps are also read periodically. */
export const TASKS_MAX = 16;
const READ_AGAIN_MS = 1_000;

/** Most steps that may start while a task sleeps; for more, its handler is called in between. */
const NEXT_MAX = 32;
/** Most of them that may wait for the same step, because they start in the part that ends it. */
const AFTER_MAX = 6;
/** Most running steps that they may wait for; the sleep is guarded by the state of each. */
const BEFORE_MAX = 8;

/** The fields of a step that {@link Waits} reads. */
interface WaitingStep {
  readonly name: string;
  readonly kind: StepKind | "race";
  readonly state: StepState;
  readonly interest: Interest;
  readonly isLost: boolean;
  readonly listeners: { readonly group: object | undefined };
  readonly work: { readonly isDeaf?: boolean; waitsOn?(waits: Waits, wakes: boolean): void };
}

/** A wait as readers see it while the handler is awake. */
export type AwakeWait = Omit<AwakeRecord, "takenAt">;

/** Collects what the steps of a handler wait for. */
export class Waits {
  /** The tasks whose end wakes it, with the revisions of their states; none: it starts only now. */
  readonly tasks: Map<string, Revision | undefined> = new Map();
  readonly signals: Set<string> = new Set();
  /** What the handler waits for, as shown to users. */
  readonly names: Set<string> = new Set();
  /** Those of the names that are maps which a failure has stopped. */
  readonly stopped: Set<string> = new Set();
  /** Tasks that start when this one falls asleep. */
  readonly starts: Set<StepStart> = new Set();
  /** Any step that does not succeed wakes it, too. */
  failures = false;
  /** The lowest revision as of which the steps were read. */
  seenAt: Revision = Number.POSITIVE_INFINITY;
  /** The task is about to sleep. */
  readonly isSleep: boolean;
  #warning: { readonly warnAt: number; readonly warnMs: number } | undefined;
  readonly #random: Random | undefined;
  readonly #groups = new Map<object, Set<WaitingStep>>();
  readonly #next = new Map<string, NextStep>();
  readonly #before = new Map<string, Revision>();
  #failing: FailingStep | undefined;
  #retryAt: number | undefined;
  #until = Number.POSITIVE_INFINITY;

  /** `random` is `undefined` the first time that a task waits; see {@link pick}. */
  constructor(steps: Iterable<WaitingStep>, isSleep: boolean, random: Random | undefined) {
    this.isSleep = isSleep;
    this.#random = random;
    for (const step of steps) {
      if (step.isLost) continue;
      if (step.interest === "awaited") this.needs(step.listeners.group ?? step, step);
      else this.#add(step, false);
    }
    // This includes the groups that are added meanwhile.
    for (const group of this.#groups.values()) {
      const one = this.pick([...group]);
      for (const step of group) this.#add(step, step === one);
      if (group.size > 1) this.failures = true;
    }
  }

  /** Waits until all steps that `by` needs have ended, or one of them has failed. */
  needs(by: object, step: WaitingStep): void {
    this.#groups.set(by, (this.#groups.get(by) ?? new Set()).add(step));
  }

  /**
   * Picks the one to wait for among several things that are all needed: at first the last one,
   * later a random one. When that has ended, so have half of the others on average. So the handler
   * wakes only a few times, however many there are.
   */
  pick<T>(all: readonly T[]): T | undefined {
    const isRandom = this.#random && all.length > 1;
    return all.at(isRandom ? Math.floor(this.#random.next() * all.length) : -1);
  }

  /** Waits until that time at most. */
  time(name: string, until: number): void {
    this.names.add(name);
    this.#until = Math.min(this.#until, until);
  }

  /**
   * Adds a task that starts while this one sleeps, once the steps before it have succeeded.
   * `running` has the state revisions of those. Returns false if there are too many.
   */
  chain(step: NextStep, running: ReadonlyMap<string, Revision>): boolean {
    const next = [...this.#next.values()];
    const isFull = (id: string) =>
      next.filter(({ after }) => after.includes(id)).length === AFTER_MAX;
    const { size } = new Map([...this.#before, ...running]);
    if (next.length === NEXT_MAX || size > BEFORE_MAX || step.after.some(isFull)) return false;
    this.#next.set(step.spec.id, step);
    for (const [id, revision] of running) this.#before.set(id, revision);
    this.failures = true;
    return true;
  }

  /** Whether to watch the bell key, which signals and failures write while a task runs. */
  get needsBell(): boolean {
    return (this.failures || this.signals.size > 0) && Number.isFinite(this.seenAt);
  }

  /** Notes when a wait becomes a finding; the earliest counts. */
  warnAfter(since: number, warnMs: number): void {
    const warnAt = since + warnMs;
    if (warnAt < (this.#warning?.warnAt ?? Infinity)) this.#warning = { warnAt, warnMs };
  }

  /** It waits only for the last tasks of maps that a failure has stopped. */
  get #isStopping(): boolean {
    return this.stopped.size > 0 && this.stopped.size === this.names.size;
  }

  /** `undefined` if it waits for a task and work goes on, as for any running workflow. */
  get awake(): AwakeWait | undefined {
    if (this.#isStopping) return { waitsFor: firstFew([...this.names], 5), stopping: 1 };
    if (this.tasks.size > 0 || this.names.size === 0) return undefined;
    return {
      waitsFor: firstFew([...this.names], 5),
      ...(this.signals.size > 0 && { signals: [...this.signals] }),
      ...(Number.isFinite(this.#until) && { until: this.#until }),
      ...(this.#failing && { failing: 1 }),
    };
  }

  /** The outcome of an attempt that sleeps. `wokenAt` is by the clock of whoever woke it. */
  sleep(now: number, wokenAt = 0): Sleep {
    const on = [...this.tasks].slice(0, TASKS_MAX);
    const due = Math.min(this.#until, this.tasks.size > TASKS_MAX ? now + READ_AGAIN_MS : Infinity);
    // If this clock is behind the one that woke the task, `due` may have passed there already, and
    // the task would be woken again and again. So the remaining time counts from then.
    const until = due > now && due <= wokenAt ? wokenAt + due - now : due;
    return {
      kind: "asleep",
      waitsFor: firstFew([...this.names], 5),
      on: on.map(([id]) => id),
      ...(this.failures && { failures: 1 }),
      ...(this.#isStopping && { stopping: 1 }),
      ...(this.signals.size > 0 && { signals: [...this.signals] }),
      ...(Number.isFinite(until) && { until }),
      ...(this.#next.size > 0 && { next: [...this.#next.values()] }),
      ...this.#warning,
      ...(this.#failing && { failing: this.#failing }),
      ...(this.#retryAt !== undefined && { retryAt: this.#retryAt }),
      guards: [...new Map([...on, ...this.#before])].flatMap(([id, revision]) =>
        revision === undefined ? [] : [keyUnchanged(taskKey(id, "state"), revision)],
      ),
      starts: [...this.starts],
      writes: [],
    };
  }

  #add(step: WaitingStep, wakes: boolean): void {
    const { state } = step;
    const { isDeaf } = step.work;
    if (state.is === "open" && !isDeaf) this.seenAt = Math.min(this.seenAt, state.seenAt);
    if (state.is === "paused") this.time(state.reason ?? step.name, state.until);
    if (state.is === "paused" && state.failing) {
      // An error with `noAlert` must not hide that of another step.
      const isMoreSerious = state.failing.blocked || this.#failing?.error.noAlert;
      if (!this.#failing || isMoreSerious) this.#failing = state.failing;
    }
    if (state.is === "paused" && state.failing && !state.isResumed)
      this.#retryAt = Math.max(this.#retryAt ?? 0, state.until);
    step.work.waitsOn?.(this, wakes);
  }
}
