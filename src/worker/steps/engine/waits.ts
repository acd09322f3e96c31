/**
 * Works out what must wake a workflow's handler that waits for steps: the ends of which child
 * tasks, which signals, and what time.
 *
 * The engine builds a new `Waits` for each wait. The constructor calls `addTo` of every open
 * step, which fills in the public fields. If the handler stays in memory, the worker then watches
 * the collected keys. Otherwise `sleep` turns the same data into the attempt's outcome.
 *
 * Two things keep wake-ups rare. If the handler needs all steps of a `ctx.all`, only one of them
 * wakes it, and so does any failure. And a child whose input is the result of other children can be
 * "chained": it starts when these succeed, while the workflow sleeps on.
 */

import { firstFew } from "../../../base/text/first-few.ts";
import type { Random } from "../../../base/values/random.ts";
import type { Sleep, StepStart } from "../../../broker/moves/asleep.ts";
import { keyUnchanged } from "../../../store/part.ts";
import type { Revision } from "../../../store/store.ts";
import { taskKey } from "../../../task/keys/keyspace.ts";
import type { AwakeWaitRecord } from "../../../task/records/entry-records.ts";
import type { FailingStep, NextStep } from "../../../task/records/records.ts";
import type { Interest, StepState } from "./step-state.ts";

/** The most child tasks whose ends are watched. With more, the steps are also read periodically. */
export const TASKS_MAX = 16;
const READ_AGAIN_MS = 1_000;

/** The most chained children of one sleep. For more, the handler is woken in between. */
const CHAINED_MAX = 32;
/** The most chained children that may follow one step. They start in the commit that ends it. */
const SUCCESSORS_MAX = 6;
/** The most running steps that chained children may follow. The sleep has a guard for each. */
const PREDECESSORS_MAX = 8;

/** How a step of some kind takes part in a wait. */
export interface WaitingWork {
  /** No code awaits the step now, so its signal does not wake the handler. */
  readonly ignoresSignal?: boolean;
  /** Adds what the step waits for to `waits`. With `wakes`, its end must wake the handler. */
  addTo?(waits: Waits, wakes: boolean): void;
}

interface WaitingStep {
  readonly name: string;
  readonly state: StepState;
  readonly interest: Interest;
  /** The step's branch has lost a race. */
  readonly isLost: boolean;
  readonly listeners: { readonly soleCtxAll: object | undefined };
  readonly work: WaitingWork;
}

interface WaitsOptions {
  readonly isSleep: boolean;
  /** This is the first wait of the attempt, or the first sleep of the task. */
  readonly isFirst: boolean;
  readonly random: Random;
}

/** A wait as readers see it while the handler stays in memory. */
export type AwakeWait = Omit<AwakeWaitRecord, "takenAt">;

/** Collects what the steps of a handler wait for. */
export class Waits {
  /**
   * The ids of the children whose end wakes the handler, each with the revision of its state. The
   * revision is `undefined` for a child that is only now being created.
   */
  readonly tasks: Map<string, Revision | undefined> = new Map();
  readonly signals: Set<string> = new Set();
  /** What the handler waits for, as shown to users. */
  readonly names: Set<string> = new Set();
  /** Those of `names` that are maps which start no more tasks, because one has failed. */
  readonly stoppedMaps: Set<string> = new Set();
  /** The children that are created in the commit of the sleep. */
  readonly newChildren: Set<StepStart> = new Set();
  /** Any child that ends without success wakes the handler, too. */
  wakesOnFailure = false;
  /** The lowest revision as of which the steps were read. */
  seenAt: Revision = Number.POSITIVE_INFINITY;
  readonly isSleep: boolean;
  /** When a long wait becomes a finding; see the option `warnAfter`. */
  #warning: { readonly warnAt: number; readonly warnMs: number } | undefined;
  readonly #options: WaitsOptions;
  /** Sets of steps that are needed together: by a `ctx.all`, or as the input of a child. */
  readonly #groups = new Map<object, Set<WaitingStep>>();
  readonly #chained = new Map<string, NextStep>();
  readonly #predecessors = new Map<string, Revision>();
  /** A step that waits for its next try, with its failure, for display. */
  #failing: FailingStep | undefined;
  /** When the last of the steps that failed in this attempt is tried again. */
  #retryAt: number | undefined;
  /** The earliest time at which a timer or retry wakes the handler. */
  #until = Number.POSITIVE_INFINITY;

  constructor(steps: Iterable<WaitingStep>, options: WaitsOptions) {
    this.isSleep = options.isSleep;
    this.#options = options;
    for (const step of steps) {
      if (step.isLost) continue;
      if (step.interest === "awaited") this.addToGroup(step.listeners.soleCtxAll ?? step, step);
      else this.#add(step, false);
    }
    // One step of each group wakes the handler. If a child still waits for its input, adding it
    // appends the steps of that input as a further group, which this loop then visits too.
    for (const group of this.#groups.values()) {
      const wakingStep = this.pick([...group]);
      for (const step of group) this.#add(step, step === wakingStep);
      if (group.size > 1) this.wakesOnFailure = true;
    }
  }

  /** Adds `step` to the steps that `by` needs. It can go on when all have ended or one fails. */
  addToGroup(by: object, step: WaitingStep): void {
    this.#groups.set(by, (this.#groups.get(by) ?? new Set()).add(step));
  }

  /**
   * Picks the one to wait for among several things that are all needed: at first the last one,
   * later a random one. When that has ended, so have half of the others on average. So the handler
   * wakes only a few times, however many there are.
   */
  pick<T>(all: readonly T[]): T | undefined {
    const { isFirst, random } = this.#options;
    return all.at(isFirst || all.length <= 1 ? -1 : Math.floor(random.next() * all.length));
  }

  /** Wakes the handler at `until` at the latest, for the step `name`. */
  wakeAt(name: string, until: number): void {
    this.names.add(name);
    this.#until = Math.min(this.#until, until);
  }

  /**
   * Chains a child: it starts while the workflow sleeps, once the steps in its `after` have
   * succeeded. `running` has the state revisions of those steps. Returns false if a limit is
   * reached.
   */
  chain(step: NextStep, running: ReadonlyMap<string, Revision>): boolean {
    const next = [...this.#chained.values()];
    const isFull = (id: string) =>
      next.filter(({ after }) => after.includes(id)).length === SUCCESSORS_MAX;
    const { size } = new Map([...this.#predecessors, ...running]);
    if (next.length === CHAINED_MAX || size > PREDECESSORS_MAX || step.after.some(isFull))
      return false;
    this.#chained.set(step.spec.id, step);
    for (const [id, revision] of running) this.#predecessors.set(id, revision);
    this.wakesOnFailure = true;
    return true;
  }

  /** Whether to watch the task's notification key, which signals and failed children write. */
  get needsNotifications(): boolean {
    return (this.wakesOnFailure || this.signals.size > 0) && Number.isFinite(this.seenAt);
  }

  /** Notes when a wait becomes a finding; the earliest counts. */
  warnAfter(since: number, warnMs: number): void {
    const warnAt = since + warnMs;
    if (warnAt < (this.#warning?.warnAt ?? Infinity)) this.#warning = { warnAt, warnMs };
  }

  /** The handler waits only for the last tasks of maps that a failure has stopped. */
  get #areAllStopped(): boolean {
    return this.stoppedMaps.size > 0 && this.stoppedMaps.size === this.names.size;
  }

  /** The wait as users see it; `undefined` during a wait for a child, which shows as running. */
  get awake(): AwakeWait | undefined {
    if (this.#areAllStopped) return { waitsFor: firstFew([...this.names], 5), stopping: 1 };
    if (this.tasks.size > 0 || this.names.size === 0) return undefined;
    return {
      waitsFor: firstFew([...this.names], 5),
      ...(this.signals.size > 0 && { signals: [...this.signals] }),
      ...(Number.isFinite(this.#until) && { until: this.#until }),
      ...(this.#failing && { failing: 1 }),
    };
  }

  /**
   * The outcome of an attempt that goes to sleep. `wokenAt` is when the task was last woken, by the
   * clock of the process that woke it.
   */
  sleep(now: number, wokenAt = 0): Sleep {
    const on = [...this.tasks].slice(0, TASKS_MAX);
    const due = Math.min(this.#until, this.tasks.size > TASKS_MAX ? now + READ_AGAIN_MS : Infinity);
    // If it is 100 here, but the task was woken at 108 by another clock, a sleep until 105 would be
    // woken again and again. So the remaining 5 count from 108.
    const hasPassedForWaker = now < due && due <= wokenAt;
    const until = hasPassedForWaker ? wokenAt + due - now : due;
    return {
      kind: "asleep",
      waitsFor: firstFew([...this.names], 5),
      on: on.map(([id]) => id),
      ...(this.wakesOnFailure && { failures: 1 }),
      ...(this.#areAllStopped && { stopping: 1 }),
      ...(this.signals.size > 0 && { signals: [...this.signals] }),
      ...(Number.isFinite(until) && { until }),
      ...(this.#chained.size > 0 && { next: [...this.#chained.values()] }),
      ...this.#warning,
      ...(this.#failing && { failing: this.#failing }),
      ...(this.#retryAt !== undefined && { retryAt: this.#retryAt }),
      // The sleep is refused if a child's state has changed since it was read.
      guards: [...new Map([...on, ...this.#predecessors])].flatMap(([id, revision]) =>
        revision === undefined ? [] : [keyUnchanged(taskKey(id, "state"), revision)],
      ),
      starts: [...this.newChildren],
      writes: [],
    };
  }

  #add({ name, state, work }: WaitingStep, wakes: boolean): void {
    if (state.is === "open" && !work.ignoresSignal)
      this.seenAt = Math.min(this.seenAt, state.seenAt);
    if (state.is === "paused") this.wakeAt(state.reason ?? name, state.until);
    if (state.is === "paused" && state.failing) {
      // An error with `noAlert` must not hide that of another step.
      const isMoreSerious = state.failing.blocked || this.#failing?.error.noAlert;
      if (!this.#failing || isMoreSerious) this.#failing = state.failing;
      if (!state.isResumed) this.#retryAt = Math.max(this.#retryAt ?? 0, state.until);
    }
    work.addTo?.(this, wakes);
  }
}
