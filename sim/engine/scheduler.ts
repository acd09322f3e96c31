/**
 * One virtual time and one queue of events for everything that happens in a simulated world.
 *
 * Timers, requests on their way to the store, answers on their way back, and batches of watches are
 * all events here; nothing else makes the program continue. Among events of the same moment the
 * next one is random. After each event the program runs until it waits again. Node runs microtasks
 * in a fixed order, so the same seed always gives the same run.
 *
 * An event may belong to a life, which is the time between a process's start and its death. Events
 * of a dead life are dropped; those of a paused one happen after the pause.
 */

import { preloadModules } from "../../src/app/preload.ts";
import type { CancelTimer } from "../../src/base/time/clock.ts";
import { systemClock } from "../../src/base/time/clock.ts";
import type { Chance } from "./chance.ts";
import { EventQueue, type Timed } from "./event-queue.ts";
import type { Trace } from "./trace.ts";

/** The time between a process's start and its death. */
export interface Life {
  readonly name: string;
  dead: boolean;
  /** Its events are delayed until this time. */
  pausedUntil: number;
  /** Difference between its wall clock and the true time. */
  skewMs: number;
}

interface SimEvent extends Timed {
  at: number;
  readonly life: Life | undefined;
  /** The text for the trace; timers and the like have none. */
  readonly what: string | undefined;
  /** Whether the program may continue because of it. */
  readonly wakes: boolean;
  readonly act: () => void;
  cancelled: boolean;
}

/** Options of an event. */
export interface EventOptions {
  readonly life?: Life | undefined;
  readonly what?: string;
  /** False for an event that resolves nothing for which the program waits. Default true. */
  readonly wakes?: boolean;
}

/** The events of a simulated world. */
export class Scheduler {
  readonly trace: Trace;
  readonly #chance: Chance;
  readonly #events = new EventQueue<SimEvent>();
  #now = 0;
  #handled = 0;
  #interlude: (() => Promise<void>) | undefined;

  constructor(chance: Chance, trace: Trace) {
    this.#chance = chance;
    this.trace = trace;
    preloadModules();
  }

  /** Milliseconds of virtual time since the beginning. */
  get now(): number {
    return this.#now;
  }

  /** Number of events so far. */
  get handled(): number {
    return this.#handled;
  }

  /** Schedules `act` after `ms`. Returns a function that cancels it. */
  after(ms: number, act: () => void, options: EventOptions = {}): CancelTimer {
    const { life, what, wakes = true } = options;
    const at = this.#now + Math.max(0, ms);
    const event = { at, rank: this.#chance.next(), life, what, wakes, act, cancelled: false };
    this.#events.push(event);
    return () => {
      event.cancelled = true;
    };
  }

  /** Runs `inspect` to its end before the next event, in place of any other. No time passes. */
  beforeNextEvent(inspect: () => Promise<void>): void {
    this.#interlude = inspect;
  }

  /** Adds a line to the trace. */
  note(what: string): void {
    this.trace.note(this.#now, what);
  }

  /** Runs until `over` returns true, or until the virtual time `until`. */
  async run(until: number, over: () => boolean = () => false): Promise<void> {
    await settle();
    while (!over()) {
      const event = this.#events.first;
      if (event === undefined || event.at > until) {
        this.#now = Math.max(this.#now, until);
        return;
      }
      this.#events.take();
      if (this.#happen(event)) await settle();
      const interlude = this.#interlude;
      this.#interlude = undefined;
      if (interlude) await interlude();
    }
  }

  #happen(event: SimEvent): boolean {
    const { life, what, act, wakes } = event;
    if (event.cancelled || life?.dead === true) return false;
    if (life !== undefined && life.pausedUntil > event.at) {
      event.at = life.pausedUntil;
      this.#events.push(event);
      return false;
    }
    this.#now = event.at;
    this.#handled += 1;
    if (what !== undefined) this.note(life === undefined ? what : `${life.name} ${what}`);
    act();
    return wakes;
  }
}

/** Lets the program run until it waits. */
function settle(): Promise<void> {
  return new Promise((resolve) => systemClock.nextTurn(resolve));
}
