/** Keeps the journal of a world. It changes nothing there, except for one header of each task. */

import { unobserved } from "../../src/worker/steps/heuristics/awaited.ts";
import { EPOCH_MS } from "../engine/life-clock.ts";
import type { Scheduler } from "../engine/scheduler.ts";
import { isDisturbed } from "../promises/faults.ts";
import type { Call, Fault, Journal, Phase, Process } from "../promises/journal.ts";
import { NEVER, type Span } from "../promises/spans.ts";

/** Has the number of the order for which a task was created. */
export const ORDER_HEADER = "order";

/** What records the calls and handlers of one life. */
export interface Witness {
  readonly recorder: Recorder;
  readonly process: Process;
  /** Returns a function that tells whether a restore keeps all that the life learns from now on. */
  span(): () => boolean;
  /** Whether a restore loses a revision that the life has just got. */
  isLost(revision: number): boolean;
}

/** The journal of a world, and what its parts need to find each other. */
export class Recorder {
  readonly journal: Journal = {
    processes: [],
    faults: [],
    calls: [],
    orders: [],
    tasks: [],
    changes: [],
    watches: [],
    waits: [],
    agentTypes: new Set(),
    epochMs: EPOCH_MS,
    endedAt: NEVER,
  };
  /** The attempts, by `id@fence`. */
  readonly takes: Map<string, Phase> = new Map();
  readonly #scheduler: Scheduler;

  constructor(scheduler: Scheduler) {
    this.#scheduler = scheduler;
  }

  get now(): number {
    return this.#scheduler.now;
  }

  /** A span that begins now. */
  open(): Span {
    return { from: this.now, until: NEVER };
  }

  /** Records a fault of one process or, without a name, of all. */
  fault(kind: string, ms: number, process?: string, skewMs = 0): Fault {
    const fault = { kind, process, skewMs, from: this.now, until: this.now + ms };
    this.journal.faults.push(fault);
    return fault;
  }

  /** Whether a fault may have delayed anything from `since` until now. */
  wasDisturbed(since: number): boolean {
    return isDisturbed(this.journal, { from: since, until: this.now });
  }

  /** Records the beginning of a life. */
  process(life: Pick<Process, "name"> & Partial<Process>): Process {
    const idle = { hasBeat: false, slots: 0, leaseMs: 0, queues: [], types: [], leases: [] };
    const process = { ...this.open(), readyAt: NEVER, stopsAt: NEVER, ...idle, ...life };
    this.journal.processes.push(process);
    return process;
  }

  /** Records the beginning of a call. */
  call(made: Pick<Call, "process" | "method" | "subject" | "options">): Call {
    const call: Call = { ...this.open(), ...made, outcome: "unknown" };
    this.journal.calls.push(call);
    return call;
  }
}

/** A value as the journal keeps it. */
export function jsonOf(value: unknown): string {
  return String(JSON.stringify(value));
}

/** Any function of the product or of a world. */
export type Method = (...args: unknown[]) => unknown;

/** Replaces a method of one object by a function that gets the original. */
export function around(
  target: object,
  name: string,
  wrapper: (original: Method, args: unknown[]) => unknown,
): void {
  const original = (Reflect.get(target, name) as Method).bind(target);
  const value = (...args: unknown[]) => wrapper(original, args);
  Object.defineProperty(target, name, { value, configurable: true });
}

/** Calls `action`, and reports its outcome without delaying it. */
export function observed<Result>(
  action: () => Result,
  succeeded: (value: Awaited<Result>) => void,
  failed: (error: unknown) => void,
): Result {
  let result: Result;
  try {
    result = action();
  } catch (error) {
    failed(error);
    throw error;
  }
  // A workflow acts on which of its steps are awaited, so this must not count.
  if (result instanceof Promise)
    (unobserved(result) as Promise<Awaited<Result>>).then(succeeded, failed);
  else succeeded(result as Awaited<Result>);
  return result;
}
