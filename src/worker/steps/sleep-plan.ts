import { firstFew } from "../../base/first-few.ts";
import type { LoopWorld } from "../../base/loop.ts";
import type { Random } from "../../base/random.ts";
import type { Sleep, StepStart } from "../../broker/moves/asleep.ts";
import { type Guard, keyUnchanged, type Write } from "../../store/part.ts";
import type { Revision } from "../../store/store.ts";
import type { Attempt } from "../../task/attempt.ts";
import { taskKey } from "../../task/keyspace.ts";
import type { NextStep } from "../../task/records.ts";
import { bellKey } from "../../task/step-keys.ts";
import type { Asked } from "./asked.ts";
import type { StepWriter } from "./step-writer.ts";

/** Most tasks to sleep on at once; with more, the task also wakes after {@link LOOK_MS}. */
const SLEEP_ON_MAX = 16;

const LOOK_MS = 1_000;

/** Most steps that may start while a task sleeps; for more, its handler is called in between. */
const NEXT_MAX = 32;

/** Most of them that may wait for the same step, because they start in the part that ends it. */
const AFTER_MAX = 6;

/** Most running steps that they may wait for; the sleep is guarded by the state of each. */
const BEFORE_MAX = 8;

/** Most records of steps that are written with the sleep. */
const WRITES_MAX = 5;

/** Collects what a task sleeps on. */
export class SleepPlan {
  readonly #id: string;
  readonly #now: number;
  readonly #since: number;
  readonly #on: string[] = [];
  readonly #guards: Guard[] = [];
  readonly #groups = new Map<object, Set<Asked>>();
  readonly #starts = new Set<StepStart>();
  readonly #next = new Map<string, NextStep>();
  readonly #begun = new Map<string, Revision>();
  readonly #writes: Write[] = [];
  readonly #signals: string[] = [];
  readonly #names = new Set<string>();
  #bell: Revision | undefined;
  #failures = false;
  #until: number | undefined;

  /** `since`: when the task was last woken, by the clock of the process that woke it. */
  constructor(id: string, now: number, since = 0) {
    this.#id = id;
    this.#now = now;
    this.#since = since;
  }

  /** Sleeps until all steps that `by` needs have ended, or one of them has failed. */
  awaits(by: object, step: Asked): void {
    const group = this.#groups.get(by) ?? new Set();
    this.#groups.set(by, group.add(step));
  }

  /** Steps that are needed together. A running iteration includes those added meanwhile. */
  get groups(): Iterable<ReadonlySet<Asked>> {
    return this.#groups.values();
  }

  /** Adds a task that starts when this one falls asleep. */
  start(start: StepStart): void {
    this.#starts.add(start);
  }

  /**
   * Adds a task that starts while this one sleeps, once the steps before it have succeeded. `begun`
   * has the state revisions of those that are running; 0: no state yet. Returns false if there are
   * too many.
   */
  onNext(step: NextStep, begun: ReadonlyMap<string, Revision>): boolean {
    const next = [...this.#next.values()];
    const isFull = (id: string) =>
      next.filter(({ after }) => after.includes(id)).length === AFTER_MAX;
    const before = new Map([...this.#begun, ...begun]);
    if (next.length === NEXT_MAX || before.size > BEFORE_MAX || step.after.some(isFull)) {
      return false;
    }
    this.#next.set(step.spec.id, step);
    for (const [id, revision] of begun) this.#begun.set(id, revision);
    this.onFailures();
    return true;
  }

  /** Whether a task will start while this one sleeps. */
  isNext(id: string): boolean {
    return this.#next.has(id);
  }

  /**
   * Sleeps on a task. `revision` is that of its state, 0 if it has none yet; `undefined` if the
   * task starts only now.
   */
  onTask(name: string, id: string, revision: Revision | undefined): void {
    this.#names.add(name);
    if (this.#on.includes(id)) return;
    if (this.#on.length === SLEEP_ON_MAX) {
      this.#before(this.#now + LOOK_MS);
      return;
    }
    this.#on.push(id);
    if (revision !== undefined) this.#guards.push(unchanged(id, revision));
  }

  /** Sleeps until that time at most. */
  onTime(name: string, until: number): void {
    this.#names.add(name);
    this.#before(until);
  }

  /** Adds a record that is written when the task falls asleep. */
  remembers(write: Write): void {
    this.#writes.push(write);
  }

  /** Sleeps on a signal. */
  onSignal(name: string, signal: string): void {
    this.#names.add(name);
    this.#signals.push(signal);
  }

  /** Also wakes when any step does not succeed. */
  onFailures(): void {
    this.#failures = true;
  }

  /** Prevents the sleep if the bell has changed since `bell`, its revision before the last look. */
  ringsSince(bell: Revision): void {
    this.#bell = Math.min(this.#bell ?? bell, bell);
  }

  /** The outcome of the attempt. */
  get outcome(): Sleep {
    const bell = this.#bell === undefined ? [] : [keyUnchanged(bellKey(this.#id), this.#bell)];
    return {
      kind: "asleep",
      waitsFor: firstFew([...this.#names], 5),
      on: this.#on,
      ...(this.#failures && { failures: 1 }),
      ...(this.#signals.length > 0 && { signals: this.#signals }),
      ...(this.#until !== undefined && { until: this.#until }),
      guards: [
        ...this.#guards,
        ...[...this.#begun].map(([id, revision]) => unchanged(id, revision)),
        ...bell,
      ],
      ...(this.#next.size > 0 && { next: [...this.#next.values()] }),
      starts: [...this.#starts],
      writes: this.#writes,
    };
  }

  /**
   * If this clock is behind the one that woke the task, `until` may have passed there already, and
   * the task would be woken again and again. So the remaining time counts from when it was woken.
   */
  #before(until: number): void {
    const leftMs = until - this.#now;
    const at = leftMs > 0 && until <= this.#since ? this.#since + leftMs : until;
    this.#until = Math.min(this.#until ?? at, at);
  }
}

/** Plans the sleep of an attempt whose handler waits for steps. */
export async function planSleep(
  open: readonly Asked[],
  { id, state, ready }: Attempt,
  { clock, random }: LoopWorld,
  readBell: () => Promise<Revision>,
): Promise<SleepPlan> {
  const plan = new SleepPlan(id, clock.now(), ready.since);
  for (const each of open) {
    // Steps start even if the handler is not waiting for them.
    if (each.isWanted) plan.awaits(each.together ?? each, each);
    else each.sleepOn(plan, "none");
  }
  for (const steps of plan.groups) {
    const group = [...steps];
    const waker = wakerOf(group, !state.snoozed, random);
    for (const each of group) each.sleepOn(plan, each === waker ? "own" : "another");
    if (group.length === 1) continue;
    plan.onFailures();
    plan.ringsSince(await readBell());
  }
  return plan;
}

/** A sleep that fits one part: if it has too many records, they are written before it. */
export async function fitted(sleep: Sleep, writer: StepWriter): Promise<Sleep> {
  if (sleep.writes.length <= WRITES_MAX) return sleep;
  await Promise.all(sleep.writes.map((write) => writer.write([write])));
  return { ...sleep, writes: [] };
}

function unchanged(id: string, revision: Revision): Guard {
  return keyUnchanged(taskKey(id, "state"), revision);
}

/**
 * Of several steps that are needed together, the task waits for one: first the last one, after that
 * a random one. When that one has ended, so has half of the others on average. So the task wakes
 * only a few times, however many there are.
 */
export function wakerOf<Step>(
  group: readonly Step[],
  isFirst: boolean,
  random: Random,
): Step | undefined {
  return isFirst ? group.at(-1) : group[Math.floor(random.next() * group.length)];
}
