/** The bookkeeping of the model: steps, scopes, and the loop that lets things happen. */

import type { Agenda } from "./agenda.ts";
import type { StepOptions } from "./api.ts";
import type { Workflow } from "./model.ts";
import type { Stop, Tries } from "./model-tries.ts";
import type { Outcome } from "./model-work.ts";

/** `cleanup`: the undos of the losers of a race. */
export type Kind = "function" | "task" | "map" | "sleep" | "wait" | "race" | "cleanup";

/** What is known of a step for good. */
export interface Fact {
  readonly id: string;
  readonly kind: Kind;
  /** Its name in the record. For a race that of its workflow, for a cleanup its last undo's. */
  readonly path: string;
  /** For a function: a try has ended, so the step has a record. */
  hasTried?: true;
  /** The place of the event after which it was requested, and the stamp of its start. */
  readonly event: number;
  began?: number;
  /** Its input is the result of another step. */
  isChained?: boolean;
  /** Its work that is starting, running or being stored. */
  readonly busy: Set<Tries>;
  /** For a task: a worker has taken it. */
  hasBegun?: true;
  /** What it has returned, even if it had been told to stop. */
  result?: { readonly value: unknown };
  /** It never began, because the step that was to provide its input has failed. */
  passesOn?: boolean;
  /** Calls its undo. */
  undo?: () => Promise<Outcome>;
  /** The undo as the latest call of the handler has given it, and when. */
  givenUndo?: { readonly run: StepOptions["undo"]; readonly at: number };
  /** Its undo also runs without a result. */
  undoIfUnsure?: boolean;
  /** Lets its undo go on, which the end of the workflow has held up. */
  resumeUndo?: (() => void) | undefined;
  /** When it got its `result`, and the place of that in the order of the store. */
  resultAt?: number;
  resultStamp?: number;
  undoing?: Promise<Outcome> | undefined;
  undone?: Outcome | undefined;
  /** For a sleep or wait until a date: when it was requested. */
  since?: number;
  /** The signal that a wait has received. */
  letter?: Letter;
  outcome?: Outcome | undefined;
  /** When it ended, and its place among all that the store has accepted. */
  at?: number;
  stamp?: number;
  /** The place in the record of the commit that has ended it. Steps may share one. */
  commit?: number;
  /** An earlier call of the handler has received its event, which no record need show. */
  wasDelivered?: true;
  /** Its place in the history, once it has been delivered. */
  position?: number | undefined;
  /** For a map that a race has cancelled: the place of its end, if the handler was awake for it. */
  echo?: number;
  /** For a function: the end of its snooze, which outlasts a manual retry. */
  snoozedUntil?: number | undefined;
  /** The latest time at which its undo notices that it has stopped. */
  polledBy?: number;
  /** When its undo has ended, or has turned out to be needless. */
  clearedAt?: number | undefined;
  /** The deadline of a sleep or a wait. */
  due?: number;
  /** The branch that has won, if this is a race. */
  winner?: string | undefined;
  /** The race that it has lost. */
  lostIn?: Fact;
  /** Set for a race: the steps that have lost it, and the end of their undos. */
  losers?: readonly Fact[];
  cleanup?: Fact;
  /** Set for a wait for a signal: the decided races in which it took part. */
  races?: Fact[];
  /** The failures in response to which it was requested. */
  readonly after: readonly unknown[];
  /** What has succeeded of a map. */
  readonly results: Map<number, unknown>;
  child?: Workflow;
  /** What its child or its map was given. */
  input?: unknown;
}

/** A signal that has been accepted. */
export interface Letter {
  readonly name: string;
  readonly value: unknown;
  readonly stamp: number;
  readonly at: number;
  /** Its place in the record. */
  readonly order: number;
  /** Whether its sender waits for an answer. Only then is the answer recorded. */
  readonly asks: boolean;
  /** Those who wait for its answer. */
  readonly senders: ((answer: string) => void)[];
  answer?: string;
}

/** The workflow, or a branch of a race. */
export class Scope {
  /** It has lost before a manual retry: its history is replayed, but nothing in it starts. */
  lost: boolean;
  readonly #parent: Scope | undefined;
  #closed = false;

  constructor(parent?: Scope) {
    this.#parent = parent;
    this.lost = parent?.lost ?? false;
  }

  get closed(): boolean {
    return this.#closed || this.#parent?.closed === true;
  }

  close(): void {
    this.#closed = true;
  }

  within(other: Scope): boolean {
    return this === other || this.#parent?.within(other) === true;
  }
}

const stepsByPromise = new WeakMap<object, Step>();

/** A step as one call of the handler knows it. */
export class Step {
  readonly kind: Kind;
  readonly fact: Fact;
  readonly scope: Scope;
  stop: Stop = new AbortController();
  /** The tries of its function. */
  tries: Tries | undefined;
  /** The place in the record at which it was requested. */
  order = 0;
  /** What the handler gets. It notices who waits for it. */
  readonly promise: Promise<unknown>;
  /** The same for a race, which does not count as waiting. */
  readonly quiet: Promise<unknown>;
  /** Tasks that take its result as their input. */
  readonly followers: ((outcome: Outcome) => void)[] = [];
  /** Whether its event is still to be delivered. */
  open = true;
  settled = false;
  awaited = false;
  /** A wait that has lost a race, and has not been awaited since. */
  resting = false;
  /** The name of the signal that it waits for. */
  signal: string | undefined;
  deliver = (): void => void this.settle(this.fact.outcome as Outcome);
  #source: Step | undefined;
  #resolve: (outcome: Outcome) => void = () => {};

  constructor(fact: Fact, scope: Scope) {
    [this.kind, this.fact, this.scope] = [fact.kind, fact, scope];
    this.quiet = new Promise((resolve, reject) => {
      this.#resolve = (outcome) =>
        "value" in outcome ? resolve(outcome.value) : reject(outcome.error);
    });
    this.quiet.catch(() => {});
    const then: Promise<unknown>["then"] = (onValue, onError) => {
      [this.awaited, this.resting] = [true, false];
      return this.quiet.then(onValue, onError);
    };
    this.promise = { then } as Promise<unknown>;
    stepsByPromise.set(this.promise, this);
  }

  static of(promise: unknown): Step | undefined {
    return stepsByPromise.get(promise as object);
  }

  settle(outcome: Outcome): this {
    [this.open, this.settled] = [false, true];
    this.#resolve(outcome);
    return this;
  }

  fail(error: unknown): this {
    return this.settle({ error });
  }

  /** Calls `begin` with the input. If that is another step, waits for it and shares its failure. */
  withInput(given: unknown, end: (outcome: Outcome) => void, begin: (input: unknown) => void) {
    this.#source = Step.of(given);
    this.fact.isChained = this.#source !== undefined;
    if (this.#source === undefined) return begin(given);
    const follow = (outcome: Outcome) => ("value" in outcome ? begin(outcome.value) : end(outcome));
    const { outcome } = this.#source.fact;
    if (outcome) follow(outcome);
    else this.#source.followers.push(follow);
  }

  /** Whether other workers run it. */
  get isTask(): boolean {
    return this.kind === "task" || this.kind === "map";
  }

  /** Whether this is the failure of the step that its input comes from. */
  passesOn(error: unknown): boolean {
    const outcome = this.#source?.fact.outcome;
    return outcome !== undefined && "error" in outcome && outcome.error === error;
  }
}

/**
 * The first heuristic: a bare wait that has lost against another step takes no signal. If a helper
 * wins, the wait continues until one of the steps could have won too. Returns what is to be raced.
 */
function withRestingLosers(parts: readonly unknown[], wins?: "result" | "failure"): unknown[] {
  const steps = parts.flatMap((part) => Step.of(part) ?? []);
  const rest = () => {
    for (const step of steps) if (!step.awaited) step.resting = true;
  };
  for (const { quiet } of steps)
    quiet.then(
      () => wins !== "failure" && rest(),
      () => wins !== "result" && rest(),
    );
  return parts.map((part) => Step.of(part)?.quiet ?? part);
}

export function promiseRace(parts: readonly unknown[]): Promise<unknown> {
  return Promise.race(withRestingLosers(parts));
}

/** The failure of one of its steps ends the wait for the others, as in a race. */
export function promiseAll(parts: readonly unknown[]): Promise<unknown> {
  return Promise.all(withRestingLosers(parts, "failure"));
}

export function promiseAny(parts: readonly unknown[]): Promise<unknown> {
  return Promise.any(withRestingLosers(parts, "result"));
}

/** All workflows of one program. */
export class Simulation {
  readonly agenda: Agenda;
  readonly workflows: Workflow[] = [];
  readonly #stamps: number[] = [];
  readonly #conditions = new Map<() => boolean, () => void>();

  constructor(agenda: Agenda) {
    this.agenda = agenda;
  }

  /** The next place in the order of the store. */
  stamp(): number {
    return this.#stamps.push(this.agenda.now);
  }

  /** The place of a deadline that has passed: before the first thing that is stamped after it. */
  stampAt(due: number): number {
    return this.#stamps.filter((at) => at <= due).length + due / (this.agenda.now + 1);
  }

  /** Resolves once the condition holds. */
  until(holds: () => boolean): Promise<void> {
    return new Promise((resolve) => this.#conditions.set(() => holds(), resolve));
  }

  /** Runs until nothing more can happen. Rule 3: handlers come to rest between two events. */
  async run(): Promise<void> {
    for (;;) {
      await new Promise((resolve) => setImmediate(resolve));
      if (this.workflows.some((workflow) => workflow.advance())) continue;
      const met = [...this.#conditions].find(([holds]) => holds());
      if (met) {
        this.#conditions.delete(met[0]);
        met[1]();
      } else if (!this.agenda.next()) return;
    }
  }
}
