/**
 * Finds recorded steps that the handler no longer asks for.
 *
 * Its code may have changed while the task slept. If a step is done and a new one is in its place,
 * it has probably been renamed. Then it is done a second time, which must be reported. If there is
 * no new step in its place, nothing is reported: the step was removed, or the task was retried and
 * something that had failed now succeeds.
 *
 * The findings are recorded with the outcome of the attempt, so that each is reported once.
 */
import { publish } from "../../base/events.ts";
import { put, type Write } from "../../store/part.ts";
import type { Revision } from "../../store/store.ts";
import { WITH_STEPS } from "../../task/form.ts";
import { stepKey } from "../../task/step-keys.ts";
import {
  PASSED_STEPS,
  type PassedStep,
  type Remembered,
  type StepKind,
} from "../../task/step-record.ts";
import type { StepMisusedError } from "../../task/steps.ts";
import type { Asked } from "./asked.ts";
import { otherEachTime } from "./misuse.ts";
import type { StepsHost, StepsWorld } from "./step-desk.ts";
import type { StepMemory } from "./step-memory.ts";

/** Most calls in a row that may start other steps than the call before. */
const LAPS_MAX = 5;

/** The recorded steps that one handler no longer asks for. */
export class PassedBy {
  readonly #with: StepsWorld;
  readonly #host: StepsHost;
  readonly #memory: StepMemory;
  readonly #steps = new Map<string, PassedStep>();
  /** Steps that are in the place of another one. */
  #replacing = new Set<string | undefined>();
  #ownLaps: number | undefined;

  constructor(world: StepsWorld, host: StepsHost, memory: StepMemory) {
    this.#with = world;
    this.#host = host;
    this.#memory = memory;
  }

  /** Whether a result of `revision` need not wait for the handler to ask for this step. */
  isFree(name: string, revision: Revision): boolean {
    const { since } = this.#of(name);
    return since !== undefined && since <= revision;
  }

  /** Results from `since` on no longer wait for this step. */
  free(name: string, since: Revision): void {
    this.#steps.set(name, { ...this.#of(name), since });
  }

  /**
   * Called when the handler has ended, or can go no further for now. Notes the steps that it did
   * not ask for, of those whose names begin with `prefix`. Returns an error if this would go on
   * forever.
   */
  look(
    asked: ReadonlyMap<string, Asked>,
    prefix: string,
    isOver: boolean,
  ): StepMisusedError | undefined {
    const before = this.#memory.ofInput(prefix);
    const missing = [...before].filter(([name]) => !asked.has(name));
    const misuse = this.#countLap(before, missing, asked);
    if (missing.length === 0) return undefined;
    const noted = Object.values(this.#memory.passed.steps);
    this.#replacing = new Set([...noted, ...this.#steps.values()].map(({ instead }) => instead));
    const begun = [...asked.values()].map(({ name, kind, at }): Begun => {
      const { created = Number.POSITIVE_INFINITY } = this.#memory.of(name) ?? {};
      return { name, kind, created, turn: at.turn };
    });
    begun.sort((one, other) => (one.created === other.created ? 0 : one.created - other.created));
    for (const [name, step] of missing.toSorted(([, a], [, b]) => a.created - b.created)) {
      if (this.#of(name).instead !== undefined || this.#memory.mayBeNeedless(step)) continue;
      const isDone = this.#memory.hasSucceeded(name, step);
      const instead = isDone ? this.#inPlaceOf(step, begun, isOver) : undefined;
      if (instead === undefined) continue;
      this.#steps.set(name, { ...this.#of(name), instead });
      this.#replacing.add(instead);
      const { attempt, spec } = this.#host;
      const { id } = attempt;
      publish("etask:task:step-passed-by", { id, name: spec?.name ?? "", step: name, instead });
    }
    return misuse;
  }

  /**
   * A deploy renames many steps, but only once: the next call asks for those that this one has
   * started. If call after call misses some of them and starts others, their names depend on the
   * time or on chance.
   */
  #countLap(
    before: ReadonlyMap<string, Remembered>,
    missing: readonly (readonly [name: string, step: Remembered])[],
    asked: ReadonlyMap<string, Asked>,
  ): StepMisusedError | undefined {
    const begun = [...asked.keys()].filter((name) => !this.#memory.of(name));
    if (begun.length === 0) return undefined;
    let last = 0;
    for (const { record } of before.values()) last = Math.max(last, record.fence);
    const wasted = missing.filter(([, { record }]) => record.fence === last);
    this.#laps = wasted.length === 0 ? 0 : this.#laps + 1;
    if (this.#laps < LAPS_MAX) return undefined;
    // After a retry, the count starts again.
    this.#laps = 0;
    return otherEachTime(
      wasted.map(([name]) => name),
      begun,
    );
  }

  /** The write that records the findings; none if there is nothing new. */
  get writes(): readonly Write[] {
    const { laps: before = 0 } = this.#memory.passed;
    const laps = this.#laps;
    if (this.#steps.size === 0 && laps === before) return [];
    const { id, fence } = this.#host.attempt;
    const steps = { ...this.#memory.passed.steps, ...Object.fromEntries(this.#steps) };
    const at = this.#with.world.clock.now();
    const record = { kind: "function", at, fence, done: 1, result: { steps, laps } };
    return [put(stepKey(id, PASSED_STEPS), WITH_STEPS.encode(record))];
  }

  get #laps(): number {
    return this.#ownLaps ?? this.#memory.passed.laps ?? 0;
  }

  set #laps(laps: number) {
    this.#ownLaps = laps;
  }

  #of(name: string): PassedStep {
    return this.#steps.get(name) ?? this.#memory.passed.steps[name] ?? {};
  }

  /**
   * The step that the handler asks for in place of a recorded one that it left out. It is newer
   * than the steps recorded after that one, but asked for no later than these. They also show that
   * the handler has passed that place, unless it has ended.
   */
  #inPlaceOf(
    { record, created }: Remembered,
    asked: readonly Begun[],
    isOver: boolean,
  ): string | undefined {
    let found: Begun | undefined;
    let [first, last] = [Number.POSITIVE_INFINITY, isOver ? Number.POSITIVE_INFINITY : -1];
    for (const step of asked) {
      if (step.created <= created || this.#replacing.has(step.name)) continue;
      const { turn } = step;
      const isAlike = SORTS[step.kind] === SORTS[record.kind];
      if (isAlike && turn <= first && turn <= last && turn < (found?.turn ?? turn + 1))
        found = step;
      if (step.created === Number.POSITIVE_INFINITY) continue;
      first = Math.min(first, turn);
      last = Math.max(last, turn);
    }
    return found?.name;
  }
}

/** A step that the handler has asked for; `created` is `Infinity` if it is new. */
interface Begun {
  readonly name: string;
  readonly kind: StepKind;
  readonly created: Revision;
  readonly turn: number;
}

/** Only steps of the same sort can take each other's place. */
const SORTS: Readonly<Record<StepKind, string>> = {
  function: "work",
  task: "work",
  tasks: "work",
  time: "time",
  signal: "signal",
};
