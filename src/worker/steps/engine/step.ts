/**
 * A step that a handler has requested, and its states. `next-action.ts` decides from these states
 * what happens next, and `loop.ts` does it. The rules are in `docs/guides/workflow-rules.md`.
 */

import { createDeferred } from "../../../base/deferred.ts";
import { copyJson } from "../../../base/json.ts";
import type { Write } from "../../../store/part.ts";
import type { Revision } from "../../../store/store.ts";
import { StepFailedError } from "../../../task/define/steps.ts";
import type { AbortReason } from "../../../task/failure.ts";
import { eventPosition, START } from "../../../task/history-position.ts";
import type { FailingStep } from "../../../task/records/records.ts";
import type { Position, Remembered, StepKind } from "../../../task/step-record.ts";
import { Listeners, observed } from "../heuristics/awaited.ts";
import type { Engine } from "./host.ts";
import type { StepFacts } from "./journal.ts";
import type { Scope } from "./scope.ts";
import type { Waits } from "./waits.ts";

/** What the handler receives. */
export type Result = { readonly value: unknown } | { readonly error: unknown };

/** The end of a step, as an entry of the history. */
export interface StepEvent {
  readonly position: Position;
  /** The revision at which it was stored. */
  readonly revision: Revision;
  readonly time: number;
  readonly result: Result;
}

/** Where a step is in its life. */
export type StepState =
  /** Its input has to be checked. */
  | { readonly is: "new" }
  /** It can start. */
  | { readonly is: "ready" }
  /** It can start again at that time, once all known events have been delivered. */
  | {
      readonly is: "paused";
      readonly until: number;
      readonly reason?: string;
      readonly failing?: FailingStep | undefined;
    }
  /** Only another attempt can start it. */
  | { readonly is: "deferred" }
  /** Its function runs, or it is starting its tasks. */
  | { readonly is: "working" }
  /** It waits for its timer, for the steps that provide its input, or for its branches. */
  | { readonly is: "blocked" }
  /** It waits for a task or a signal. As of that revision and time, the store had neither. */
  | { readonly is: "open"; readonly seenAt: Revision; readonly seenTime: number }
  /** The store has its signal, or the end of its last task. Its event is not recorded yet. */
  | { readonly is: "arrived"; readonly revision: Revision; readonly time: number }
  /** A branch of this race has settled; `inTurn`: as a direct result of the last event. */
  | { readonly is: "decided"; readonly inTurn: boolean }
  /** Its event is recorded and can be delivered. */
  | ({ readonly is: "ended" } & StepEvent)
  /** Its event was delivered, or its scope was closed. */
  | { readonly is: "closed" };

/** The state of an open step that has to be read. */
export const UNREAD: StepState = { is: "open", seenAt: 0, seenTime: 0 };

/** The deadline of a sleep or a wait. */
export interface Timer {
  readonly due: number;
  /** The revision of the record with the deadline; `Infinity` until it is stored. */
  readonly storedAt: Revision;
}

/**
 * Whether code waits for a step: `awaited` now, `not yet`, or `no longer` because the step has lost
 * a race.
 */
export type Interest = "awaited" | "not yet" | "no longer";

/** What every step is created with. */
export interface StepSeed {
  readonly engine: Engine;
  readonly scope: Scope;
  /** Its name in messages. */
  readonly name: string;
  /** Its name in keys and ids. */
  readonly key: string;
  /** Its record from before this call of the handler. */
  readonly stored: Remembered | undefined;
  /** The fields that all of its records have. */
  readonly facts: StepFacts;
}

/** What one pass of reads shares. */
export interface Reading {
  /** Reads must be as of this revision or later. */
  readonly since: Revision;
  /** When the pass began. */
  readonly time: number;
  /** Calls `read` once for each name in this pass. */
  once<T>(name: string, read: () => Promise<T>): Promise<T>;
}

/** One kind of step. It implements the actions that its states allow, and sets the next state. */
export interface StepWork {
  readonly kind: StepKind | "race";
  readonly timer?: Timer | undefined;
  /** In state `new`: checks its input. Has no side effects. */
  check?(): Promise<void>;
  /** In states `ready` and `paused`: starts it in the background. */
  start?(): void;
  /** In state `open`: reads what has happened to it. */
  read?(reading: Reading): Promise<void>;
  /** Records its event at `position`; without one, the event's position is that of the record. */
  record?(cause: "timer" | "arrival", position: Position | undefined): Promise<void>;
  /** Stores its timer again, so that everything stored until now comes before it. */
  postpone?(): void;
  /** Called in the turn of its delivery. Its promise settles after the one that this returns. */
  delivering?(): Promise<void> | undefined;
  /** Tells its running function to stop. */
  abort?(reason: AbortReason): void;
  /** It has lost a race, so nothing more of it starts. */
  stop?(): void;
  /** Adds what it waits for; `wakes`: its end must wake the handler. */
  waitsOn?(waits: Waits, wakes: boolean): void;
  /** For a map: the number of its tasks, and of those that have ended. */
  tally?(): { readonly known: number; readonly ended: number };
}

/** What all kinds of steps share: a state, a record, and the promise that the handler has. */
export class Step implements StepSeed {
  readonly engine: Engine;
  readonly scope: Scope;
  readonly name: string;
  readonly key: string;
  readonly stored: Remembered | undefined;
  readonly facts: StepFacts;
  readonly listeners: Listeners;
  readonly promise: Promise<unknown>;
  readonly work: StepWork;
  readonly kind: StepWork["kind"];
  /** Its result is the input of another step. */
  isInput = false;
  hasUndo = false;
  readonly #result = createDeferred<unknown>();
  #state: StepState = { is: "blocked" };

  constructor(seed: StepSeed, create: (step: Step) => StepWork) {
    this.engine = seed.engine;
    this.scope = seed.scope;
    this.name = seed.name;
    this.key = seed.key;
    this.stored = seed.stored;
    this.facts = seed.facts;
    this.listeners = new Listeners(() => this.engine.loop.stir());
    this.promise = observed(this.#result.promise, this.listeners);
    this.work = create(this);
    this.kind = this.work.kind;
  }

  get state(): StepState {
    return this.#state;
  }

  /** A closed step stays closed, whatever its remaining work finds out. */
  set state(state: StepState) {
    if (this.#state.is !== "closed") this.#state = state;
  }

  get timer(): Timer | undefined {
    return this.work.timer;
  }

  get interest(): Interest {
    return this.listeners.interest;
  }

  /** Whether its scope has lost a race. A replay knows that before it gets to the race's end. */
  get isLost(): boolean {
    return this.scope.isLost;
  }

  get hasEnded(): boolean {
    return this.#state.is === "ended" || this.#state.is === "closed";
  }

  /** Settles its promise. */
  settle(result: Result): void {
    this.state = { is: "closed" };
    if ("error" in result) this.#result.reject(result.error);
    else this.#result.resolve(result.value);
  }

  /** Fails without a record, for errors that every replay finds again at the same point. */
  refuse(error: unknown): void {
    this.state = { is: "ended", position: START, revision: 0, time: 0, result: { error } };
  }

  /** Stores a record of this step. */
  save(facts: Partial<StepFacts>, also?: readonly Write[]): Promise<Remembered> {
    return this.engine.journal.write(this.key, { ...this.facts, ...facts }, also);
  }

  /** Ends with the event of a record: its failure, if it has one, or else `result`. */
  end(stored: Remembered, result?: Result): void {
    const { revision, record } = stored;
    const failure = record.error && { error: new StepFailedError(this.name, record.error) };
    this.state = {
      is: "ended",
      position: eventPosition(this.key, stored),
      revision,
      time: record.time ?? record.at,
      result: failure ?? result ?? { value: copyJson(record.result) },
    };
  }
}
