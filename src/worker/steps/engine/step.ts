/**
 * The class `Step`, and the interfaces through which a step and the workflow engine use each other.
 *
 * A `Step` is created when a handler "requests" it by calling `ctx.step`, `ctx.run`, `ctx.sleep`
 * and so on. It holds what all kinds of steps share: a state, the fields of its stored record
 * (`facts`), and the promise that the handler got. What differs by kind is in its `work`. When the
 * step ends, that end becomes an "event" in the workflow's history. The engine later "delivers" the
 * event by settling the promise.
 *
 * A "function" is a `ctx.step`. A "scope" is the workflow or a branch of a race; its steps stop
 * together. The numbered rules are in `worker/steps/engine/README.md`.
 */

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

/** The members of the engine's loop that a step may use. */
export interface StepLoop {
  /** Set when a shutdown or preemption has interrupted a function. */
  hasCutOffFunction: boolean;
  /** Reports that the handler's own code has done something, and wakes the loop. */
  onHandlerActivity(): void;
  /** Makes the loop decide again what to do. */
  wake(): void;
  /** Runs `work` in the background. The task does not sleep until it has ended. */
  during(work: () => Promise<void>): void;
  /** Notes a function that is still running although the workflow no longer waits for it. */
  trackTimedOut(call: Promise<unknown>): void;
}

/** The members of the workflow's undos that a step may use. */
export interface StepUndos {
  /** Set while the workflow is being undone: first the handler is replayed, then the undos run. */
  readonly phase: "replay" | "undo" | undefined;
  /** The workflow has failed or was cancelled. */
  readonly isEnding: boolean;
  /** Records the step's undo before the step starts. Returns that write, if one is needed. */
  begins(step: Step): Promise<unknown> | undefined;
  /** Undoes the steps that have lost a race. `recorded` has the losers' keys from its record. */
  ofLosers(steps: readonly Step[], recorded: readonly string[]): Promise<void> | undefined;
}

/** What a step may use of its workflow. */
export interface Engine {
  /** The attempt in which the handler runs. */
  readonly host: StepsHost;
  /** Reads and writes the records of steps. */
  readonly journal: Journal;
  /** Tracks which events the handler has received. */
  readonly history: History;
  readonly loop: StepLoop;
  /** Tracks the handler's reads of a map's results. */
  readonly reads: OwnReads;
  /** The start of each step's key. Empty, unless the task runs a chunk of several inputs. */
  readonly prefix: string;
  readonly undos: StepUndos;
  /** Is told which wait has received a signal, for `ctx.answer`. */
  readonly answers: { received(step: Step, signal: string): void };
  /** All requested steps by key, in the order of request. Races are not included. */
  readonly steps: ReadonlyMap<string, Step>;
  /** The steps and races whose promises have not settled, in the order of request. */
  readonly open: ReadonlySet<Step>;
  /** The handler has ended or was abandoned. */
  readonly isClosed: boolean;
  /** Whether the handler has requested this step by any name, or got to the end of this race. */
  isRequested(key: string): boolean;
  /**
   * Returns the record fields that say where in the history the handler is now. `late` is 0 if the
   * code runs directly after an event, and positive if the handler has awaited something else.
   */
  whereNow(): Omit<StepFacts, "kind">;
  /** The keys of the failed steps whose errors are `error` or among its causes. */
  failuresIn(error: unknown): string[];
  /** Rejects an open step, because its scope is closed. */
  abandon(step: Step): void;
}

/** The names of a step that was renamed with the option `formerly` (rule 18). */
export interface Renaming {
  /** The name that the handler has given it. */
  readonly name: string;
  /** The keys of its other names that also have records. They get no event, but they are undone. */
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

/**
 * What one kind of step does. The loop calls the method that fits the step's state, and the method
 * sets the next state. In the comments below, "it" is the step.
 */
export interface StepWork {
  readonly kind: StepKind | "race";
  readonly timer?: Timer | undefined;
  /** For a wait: no code awaits it now, so its signal does not wake the handler. */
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
  /** Records its end, caused by its timer or by an arrival, as the event at `position`. */
  record?(cause: "timer" | "arrival", position: Position): Promise<void>;
  /** Stores its timer again, so that everything stored until now comes before it. */
  postpone?(): void;
  /** Called when its event is delivered. The step's promise waits for the returned one. */
  delivering?(): Promise<void> | undefined;
  /** Tells its running function to stop. */
  abort?(reason: AbortReason): void;
  /** It has lost a race, so nothing more of it starts. */
  stop?(): void;
  /** Adds what it waits for to `waits`. With `wakes`, its end must wake the handler. */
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
  /** Tracks whether code is waiting for `promise`. */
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

  /** Moves the step into the scope of a race's branch, unless the step is closed already. */
  joins(scope: Scope<Step>): void {
    if (scope === this.scope || scope === scope.root || this.#state.is === "closed") return;
    this.scope = scope;
    scope.add(this);
  }

  /** Closes the step, and resolves or rejects the handler's promise. */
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

  /**
   * Ends the step with a stored record: with the record's failure, if it has one, or else with
   * `result`, which defaults to the recorded value.
   */
  end(stored: StoredStep, result?: Result): void {
    const { revision, record } = stored;
    const failure = record.error && {
      error: new StepFailedError(this.name, record.error, undefined, record.failedInput),
    };
    // The "story" is what `etask worker --watch` prints. A replayed end is not told again.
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
