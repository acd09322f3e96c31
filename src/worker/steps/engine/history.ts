/**
 * Tracks how far one call of a workflow's handler has got in the workflow's history.
 *
 * The history is the ordered list of events: results of steps, ends of sleeps, signals, and winners
 * of races. Each call of the handler starts at the beginning, and receives the recorded events
 * again before any new one. They are delivered one at a time, by settling a step's promise. The
 * handler's "reaction" to an event is all that it then does before any timer or I/O can run.
 *
 * Say an earlier call awaited the step `a`, and then started `b`. Until a replay has delivered `a`,
 * `isReplaying` is true. From then on it is false, but `hasPassed` is still true, because `b` was
 * requested at this very position.
 */
import { currentMicrotasks, type MicrotaskRun } from "../../../base/async/microtasks.ts";
import type { Clock } from "../../../base/time/clock.ts";
import type { Revision } from "../../../store/store.ts";
import { compare, latest, reachedBy, START } from "../../../task/steps/history-position.ts";
import type { Position, StoredStep } from "../../../task/steps/step-record.ts";
import type { StepEvent } from "./step-state.ts";

/** The events that a handler has received, and those that were recorded before it was called. */
export class History {
  /** The records of steps as they were when this call began, by the keys of the steps. */
  readonly records: ReadonlyMap<string, StoredStep>;
  /** When the handler was first called. */
  readonly began: number;
  /** The latest position of a delivered event. */
  last: Position = START;
  /** The position of the event that was delivered last. After a retry, it may be before `last`. */
  lastEvent: Position = START;
  /** Events up to here have a fixed order. The loop advances this when it records one. */
  orderFixedUpTo: Position = START;
  /** The highest revision at which a delivered event was stored. */
  revision: Revision = 0;
  /** The time of the last delivered event. It never decreases. */
  time: number;
  /** The number of delivered events. */
  delivered = 0;
  isReacting = false;
  /** Set by the workflow if the last event is a race that was won by I/O, not by a step. */
  followsIoRace = false;
  /** The keys of the steps whose failures the handler is receiving in this reaction. */
  failuresInReaction: readonly string[] = [];
  readonly #clock: Clock;
  /** In a replay: the run of microtasks in which the handler first used a step. */
  readonly #startedIn: MicrotaskRun | undefined;
  /**
   * The furthest position at which an earlier call requested a step. It ignores positions that are
   * only estimated from the records of older versions; compat(data).
   */
  #furthestRequest: Position = START;
  #lastChangeAt: number;

  constructor(clock: Clock, records: ReadonlyMap<string, StoredStep>, takenAt: number) {
    this.#clock = clock;
    this.records = new Map(records);
    let began: number | undefined;
    let oldest = takenAt;
    for (const stored of records.values()) {
      this.orderFixedUpTo = latest(this.orderFixedUpTo, reachedBy(stored));
      this.#furthestRequest = latest(this.#furthestRequest, stored.record.askedAfter ?? START);
      began ??= stored.record.began;
      oldest = Math.min(oldest, stored.record.since ?? stored.record.at);
    }
    this.began = began ?? oldest;
    this.time = this.began;
    this.#lastChangeAt = clock.monotonic();
    if (records.size > 0) this.#startedIn = currentMicrotasks();
  }

  /** In a replay: true from the first use of steps until a timer or I/O can run. */
  get isStarting(): boolean {
    return this.#startedIn?.isOver === false;
  }

  /** Whether an earlier call requested a step at a later position than the present one. */
  get isReplaying(): boolean {
    return compare(this.last, this.#furthestRequest) < 0;
  }

  /** Milliseconds since a step was last requested or started, or an event delivered. */
  get idleMs(): number {
    return this.#clock.monotonic() - this.#lastChangeAt;
  }

  /**
   * Whether an earlier call requested a step at the present position or later, or received a later
   * event. Only the records whose keys pass `isEvidence` are considered.
   */
  hasPassed(isEvidence: (key: string) => boolean): boolean {
    return [...this.records].some(([key, stored]) => {
      const wasRequestedAhead = compare(askedAfterOf(stored), this.last) >= 0;
      return isEvidence(key) && (wasRequestedAhead || compare(reachedBy(stored), this.last) > 0);
    });
  }

  resetIdleTime(): void {
    this.#lastChangeAt = this.#clock.monotonic();
  }

  /** Delivers an event by calling `settle`. Resolves when the handler's reaction is over. */
  deliver(event: StepEvent, failures: readonly string[], settle: () => void): Promise<void> {
    return new Promise((resolve) => {
      const beginReaction = () => {
        this.isReacting = true;
        this.failuresInReaction = failures;
        this.last = latest(this.last, event.position);
        this.lastEvent = event.position;
        this.revision = Math.max(this.revision, event.revision);
        this.time = Math.max(this.time, event.time);
        this.delivered += 1;
        this.resetIdleTime();
        settle();
      };
      const endReaction = () => {
        this.isReacting = false;
        this.failuresInReaction = [];
        resolve();
      };
      // Only microtasks run between these two turns. A simulated clock may swap them, so each
      // decides for itself what to do.
      const onTurn = () => (this.isReacting ? endReaction() : beginReaction());
      this.#clock.nextTurn(onTurn);
      this.#clock.nextTurn(onTurn);
    });
  }
}

/** The position at which the handler requested a recorded step; estimated if it was not stored. */
export function askedAfterOf(stored: StoredStep): Position {
  return stored.record.askedAfter ?? reachedBy(stored);
}
