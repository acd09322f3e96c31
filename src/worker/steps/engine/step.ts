/** A step that a handler has requested, and the interfaces between it, its kind and the engine. */

import { createDeferred } from "../../../base/async/deferred.ts";
import { isStoryFollowed, tell } from "../../../base/events/story.ts";
import { copyJson } from "../../../base/values/json.ts";
import type { Write } from "../../../store/part.ts";
import { StepFailedError } from "../../../task/define/steps.ts";
import type { AbortReason } from "../../../task/failure.ts";
import { eventPosition, START } from "../../../task/steps/history-position.ts";
import type {
  Position,
  StepKind,
  StepRecord,
  StoredStep,
} from "../../../task/steps/step-record.ts";
import { Listeners, observed } from "../heuristics/awaited.ts";
import type { History } from "./history.ts";
import type { StepsHost } from "./host.ts";
import type { Journal, StepFacts } from "./journal.ts";
import type { OwnReads } from "./own-reads.ts";
import type { Scope } from "./scope.ts";
import type { Interest, Result, StepState, Timer } from "./step-state.ts";
import type { Waits } from "./waits.ts";

/** The members of `loop.ts` that a step may use. */
export interface StepLoop {
  hasCutOffFunction: boolean;
  onHandlerActivity(): void;
  wake(): void;
  during(work: () => Promise<void>): void;
  trackTimedOut(call: Promise<unknown>): void;
}

/** The part of `kinds/undo.ts` that a step may use. */
export interface StepUndos {
  readonly phase: "replay" | "undo" | undefined;
  readonly isEnding: boolean;
  begins(step: Step): Promise<unknown> | undefined;
  ofLosers(steps: readonly Step[], recorded: readonly string[]): Promise<void> | undefined;
}

/** What a step may use of its workflow. */
export interface Engine {
  readonly host: StepsHost;
  readonly journal: Journal;
  readonly history: History;
  readonly loop: StepLoop;
  readonly reads: OwnReads;
  /** The keys of its steps begin with this. */
  readonly prefix: string;
  readonly undos: StepUndos;
  readonly answers: { received(step: Step, signal: string): void };
  /** By key, in the order in which they were requested; without races. */
  readonly steps: ReadonlyMap<string, Step>;
  /** The steps that are not closed, in the order in which they were requested. */
  readonly open: ReadonlySet<Step>;
  /** The handler has ended or was abandoned. */
  readonly isClosed: boolean;
  /** Whether the handler has requested this step by any name, or got to the end of this race. */
  isRequested(key: string): boolean;
  /** Where the handler is now, as fields of a record. `late` is 0 directly after an event. */
  whereNow(): Omit<StepFacts, "kind">;
  /** The keys of the steps whose failures an error is, or was caused by. */
  failuresIn(error: unknown): string[];
  /** Rejects an open step, because its scope is closed. */
  abandon(step: Step): void;
}

/** The other names of a step that has `formerly` (rule 18). */
export interface Renaming {
  /** The name that the handler has given it. */
  readonly name: string;
  /** The keys of its other names that have records too. These get no event, but their undos. */
  readonly others: readonly string[];
  /** The keys of all its names. */
  readonly all: readonly string[];
}

/** What every step is created with. */
export interface StepSeed {
  readonly engine: Engine;
  readonly scope: Scope<Step>;
  /** Its name in messages. */
  readonly name: string;
  /** Its name in keys and ids. */
  readonly key: string;
  /** Its record from before this call of the handler. */
  readonly stored: StoredStep | undefined;
  /** The fields that all of its records have. */
  readonly facts: StepFacts;
  readonly renaming?: Renaming | undefined;
}

/** Shared by the steps that are read in one pass. */
export interface Reading {
  /** When the pass began. */
  readonly time: number;
  /** Calls `read` once for each name in this pass. */
  once<T>(name: string, read: () => Promise<T>): Promise<T>;
}

/** One kind of step. It implements the actions that its states allow, and sets the next state. */
export interface StepWork {
  readonly kind: StepKind | "race";
  readonly timer?: Timer | undefined;
  /** For a wait: its signal does not wake the handler now. */
  readonly isDeaf?: boolean;
  /** For a sleep or wait: its time had passed when it was requested. */
  readonly isDueAtOnce?: boolean;
  /** In state `decided`: the result of the branch that is about to win. */
  readonly winning?: Result | undefined;
  /** In state `decided`: where the handler was when that branch settled. */
  readonly decidedAt?: Position | undefined;
  /** In state `new`: checks its input. Has no side effects. */
  check?(): Promise<void>;
  /** In states `ready` and `paused`: starts it in the background. */
  start?(): void;
  /** In state `open`: reads what has happened to it. */
  read?(reading: Reading): Promise<void>;
  /** Records its event at `position`; without one, the event's position is that of the record. */
  record?(cause: "timer" | "arrival", position: Position): Promise<void>;
  /** Stores its timer again, so that everything stored until now comes before it. */
  postpone?(): void;
  /** Called when its event is delivered. The step's promise waits for the returned one. */
  delivering?(): Promise<void> | undefined;
  /** Tells its running function to stop. */
  abort?(reason: AbortReason): void;
  /** It has lost a race, so nothing more of it starts. */
  stop?(): void;
  /** Adds what it waits for; `wakes`: its end must wake the handler. */
  waitsOn?(waits: Waits, wakes: boolean): void;
  /** For a map: the number of its tasks, and of those that count as progress. */
  tally?(): { readonly known: number; readonly ended: number };
}

/** What all kinds of steps share: a state, a record, and the promise that the handler has. */
export class Step implements StepSeed {
  readonly engine: Engine;
  scope: Scope<Step>;
  readonly name: string;
  readonly key: string;
  readonly stored: StoredStep | undefined;
  readonly facts: StepFacts;
  readonly renaming: Renaming | undefined;
  readonly listeners: Listeners;
  readonly promise: Promise<unknown>;
  readonly work: StepWork;
  readonly kind: StepWork["kind"];
  /** Its result is the input of another step. */
  isInput = false;
  /** The handler may return without awaiting it. */
  isOptional = false;
  hasUndo = false;
  /** Its promise has resolved. */
  hasResult = false;
  readonly #result = createDeferred<unknown>();
  #state: StepState = { is: "blocked" };

  constructor(seed: StepSeed, create: (step: Step) => StepWork) {
    this.engine = seed.engine;
    this.scope = seed.scope;
    this.name = seed.name;
    this.key = seed.key;
    this.stored = seed.stored;
    this.facts = seed.facts;
    this.renaming = seed.renaming;
    this.listeners = new Listeners(() => this.engine.loop.onHandlerActivity());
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

  /** The keys of its records, under its present and former names. */
  get keys(): readonly string[] {
    return [...(this.renaming?.others ?? []), this.key];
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

  /** Makes it a step of that scope, if that is a branch and the step is still open. */
  joins(scope: Scope<Step>): void {
    if (scope === this.scope || scope === scope.root || this.#state.is === "closed") return;
    this.scope = scope;
    scope.add(this);
  }

  settle(result: Result): void {
    this.state = { is: "closed" };
    this.hasResult = "value" in result;
    if ("error" in result) this.#result.reject(result.error);
    else this.#result.resolve(result.value);
  }

  /** Fails without a record, for errors that every replay finds again at the same point. */
  refuse(error: unknown): void {
    this.state = { is: "ended", position: START, revision: 0, time: 0, result: { error } };
  }

  /** Stores a record of this step. */
  save(facts: Partial<StepFacts>, also?: readonly Write[]): Promise<StoredStep> {
    return this.engine.journal.write(this.key, { ...this.facts, ...facts }, also);
  }

  /** Ends with the event of a record: its failure, if it has one, or else `result`. */
  end(stored: StoredStep, result?: Result): void {
    const { revision, record } = stored;
    const failure = record.error && {
      error: new StepFailedError(this.name, record.error, undefined, record.failedInput),
    };
    if (isStoryFollowed() && revision > (this.stored?.revision ?? 0)) this.#tellEnd(record);
    this.state = {
      is: "ended",
      position: eventPosition(this.key, stored),
      revision,
      time: record.time ?? record.at,
      result: failure ?? result ?? { value: copyJson(record.result) },
    };
  }

  /** Publishes the end of a function or map. Waits and child tasks publish their own. */
  #tellEnd(record: StepRecord): void {
    if (this.kind !== "function" && this.kind !== "tasks") return;
    const step = record.failedInput ?? this.name;
    tell(this.engine.host.attempt, { is: "step", step, failure: record.error });
  }
}
