/**
 * Tracks how far one call of a workflow's handler has got in the workflow's history.
 *
 * The history is the ordered list of events: results of steps, ends of sleeps, signals, and winners
 * of races. Each call of the handler starts at the beginning, and receives the recorded events
 * again (a replay) before any new one. Events are delivered one at a time, by settling a step's
 * promise. The "reaction" to an event is all that the handler then does before any timer or I/O can
 * run.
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
  /** The position of the last delivered event. */
  last: Position = START;
  /** Events up to this position have a fixed order already, and are delivered as recorded. */
  end: Position = START;
  /** The highest revision at which a delivered event was stored. */
  revision: Revision = 0;
  /** Number of delivered events. */
  delivered = 0;
  /** True while the handler is reacting to the last event, before any timer or I/O can run. */
  isReacting = false;
  /** True if the last event is the end of a race whose winner settled by itself, not by a step. */
  followsNoStep = false;
  /** The keys of the steps whose failures the handler is receiving in this reaction. */
  failures: readonly string[] = [];
  readonly #clock: Clock;
  /** In a replay: the run of microtasks in which the handler first used a step. */
  readonly #startedIn: MicrotaskRun | undefined;
  /**
   * The furthest position at which an earlier call requested a step. Unlike `end`, it ignores
   * positions that are only estimated from the records of older versions; compat(data).
   */
  #reached: Position = START;
  #time: number;
  #lastChangeAt: number;

  constructor(clock: Clock, records: ReadonlyMap<string, StoredStep>, takenAt: number) {
    this.#clock = clock;
    this.records = new Map(records);
    let began: number | undefined;
    let oldest = takenAt;
    for (const stored of records.values()) {
      this.end = latest(this.end, reachedBy(stored));
      this.#reached = latest(this.#reached, stored.record.askedAfter ?? START);
      began ??= stored.record.began;
      oldest = Math.min(oldest, stored.record.since ?? stored.record.at);
    }
    this.began = began ?? oldest;
    this.#time = this.began;
    this.#lastChangeAt = clock.monotonic();
    if (records.size > 0) this.#startedIn = currentMicrotasks();
  }

  /** In a replay: true from the first use of steps until a timer or I/O can run. */
  get isStarting(): boolean {
    return this.#startedIn?.isOver === false;
  }

  /** The time of the last delivered event. It never decreases. */
  get time(): number {
    return this.#time;
  }

  /** Whether an earlier call of the handler got further than this one has so far. */
  get isReplaying(): boolean {
    return compare(this.last, this.#reached) < 0;
  }

  /** Milliseconds since a step was last requested or started, or an event delivered. */
  get idleMs(): number {
    return this.#clock.monotonic() - this.#lastChangeAt;
  }

  /**
   * Whether an earlier call got past the present position: it requested a step here or later, or
   * received a later event. Only records for whose keys `counts` returns true are considered.
   */
  hasPassed(counts: (key: string) => boolean): boolean {
    return [...this.records].some(([key, stored]) => {
      const reached = reachedBy(stored);
      const asked = stored.record.askedAfter ?? reached;
      return counts(key) && (compare(asked, this.last) >= 0 || compare(reached, this.last) > 0);
    });
  }

  /** Notes a change: a step was requested or started, or an event delivered. */
  moved(): void {
    this.#lastChangeAt = this.#clock.monotonic();
  }

  /**
   * Delivers an event by calling `settle`. Resolves when the handler has reacted to it and the
   * microtask queue is empty.
   */
  deliver(event: StepEvent, failures: readonly string[], settle: () => void): Promise<void> {
    return new Promise((resolve) => {
      const beginOrEndReaction = () => {
        this.isReacting = !this.isReacting;
        this.failures = this.isReacting ? failures : [];
        if (!this.isReacting) return resolve();
        this.last = latest(this.last, event.position);
        this.revision = Math.max(this.revision, event.revision);
        this.#time = Math.max(this.#time, event.time);
        this.delivered += 1;
        this.moved();
        settle();
      };
      // The first call begins the reaction and the second ends it, with no timer or I/O between.
      this.#clock.nextTurn(beginOrEndReaction);
      this.#clock.nextTurn(beginOrEndReaction);
    });
  }
}
