import type { Connection, Limit, Workflow } from "./contender.ts";

/**
 * What the process that measures says to the programs it starts, and what they answer: one JSON
 * object a line on the program's input and output. Each command has an `id`; its answer carries the
 * same one, with `value` or `error`. A worker also says on its own, at most every 50 ms, how many
 * tasks have ended and when the last one did: `{ "finished": n, "at": ms }`. A program ends when
 * its input does.
 *
 * `bytes` is the size of a job's JSON; `forMs` ends a loop early, so that every command has a
 * bound in time and in count.
 */
export interface Commands {
  open: { readonly connection: Connection };
  prepare: { readonly queue: string };
  /** Removes the ended tasks. */
  remove: { readonly queue: string };
  enqueue: Load & {
    /** Callers of each client. */
    readonly inFlight: number;
    /** Independent clients of PostgreSQL, which stay open until `close`. Default 1. */
    readonly clients?: number;
    readonly inTransaction?: boolean;
  };
  bulk: Load &
    Limited & {
      readonly dueAt?: number;
      /** Their starts are timed from then on. */
      readonly at?: number;
      readonly progress?: { readonly forMs: number; readonly everyMs: number };
      readonly lastsMs?: number;
    };
  flow: {
    readonly queue: string;
    readonly rate: number;
    readonly forMs: number;
    /** The first tasks are not timed. */
    readonly warmMs: number;
    /** Each task is a workflow of so many function steps. */
    readonly steps?: number;
    /** Each input is new random text, which PostgreSQL cannot compress. */
    readonly random?: boolean;
    /** Whether the producer waits for results, if it can. Default `true`. */
    readonly awaited?: boolean;
    readonly bytes: number;
  };
  /** Enqueues tasks with new random inputs, and awaits no results. */
  arrivals: {
    readonly queue: string;
    /** When each is due, in ms after the command, in ascending order. */
    readonly atMs: readonly number[];
    /** A task that is due waits while so many calls are unanswered. */
    readonly inFlightMax: number;
    /** Each task is this workflow. */
    readonly workflow?: Workflow;
    readonly bytes: number;
  };
  await: Limited & {
    readonly queue: string;
    readonly callers: number;
    /** Each caller calls at least once. */
    readonly forMs: number;
    readonly bytes: number;
  };
  begin: { readonly workflow: Workflow; readonly count: number; readonly bytes: number };
  work: {
    readonly queue: string;
    readonly concurrency: number;
    readonly limit?: Limit;
    /** It is to tell when each task started. */
    readonly timed?: true;
    /** It says nothing on its own, which would cost CPU time; see `tally`. */
    readonly silent?: true;
  };
  /** Asks a worker what it has done since the last `tally`. */
  tally: Record<never, never>;
  stop: Record<never, never>;
  /** Ends what `open` began; the next command is `open`. */
  close: Record<never, never>;
}

interface Limited {
  readonly limit?: Limit;
  /** For whom the tasks are, by turns. */
  readonly customers?: readonly string[];
}

interface Load {
  readonly queue: string;
  readonly count: number;
  readonly bytes: number;
  readonly forMs: number;
}

/** What each command is answered with. */
export interface Replies {
  open: null;
  prepare: null;
  remove: null;
  enqueue: Sent;
  bulk: Sent;
  flow: FlowReply;
  arrivals: Begun;
  await: AwaitReply;
  begin: Begun;
  work: null;
  tally: Tally;
  stop: WorkReply;
  close: null;
}

/** When a producer began to obey a command, by the machine's clock. */
export interface Begun {
  readonly at: number;
}

/** The tasks that have ended, and how long those that have started had waited. */
export interface Tally extends Ended {
  readonly waitedMs: readonly number[];
}

export interface Sent {
  readonly count: number;
  readonly ms: number;
}

/** Latencies in ms. */
export interface Latency {
  readonly count: number;
  readonly p50: number;
  readonly p99: number;
  readonly max: number;
}

export interface FlowReply {
  readonly sent: number;
  /** Due, but not enqueued, because too many were under way: it did not keep up. */
  readonly skipped: number;
  /** From enqueueing to the result in the producer's hands; absent where there is none. */
  readonly results?: Latency;
}

export interface AwaitReply {
  readonly calls: number;
  readonly ms: number;
  readonly results: Latency;
}

export interface WorkReply {
  readonly finished: number;
  /** When the first task started and the last one ended, in ms by the machine's clock. */
  readonly firstAt: number;
  readonly lastAt: number;
  readonly starts?: Latency;
  /** When each task started, by the clock that limits are counted by; see `timed`. */
  readonly startedAt?: readonly number[];
  /** The samples of `starts`; see `timed`. */
  readonly waitedMs?: readonly number[];
  /** Progress reports that were made. */
  readonly updates: number;
  /** Calls of handlers, but for those of tasks within a workflow, where they are counted. */
  readonly calls?: number;
}

/** A command as it is sent. */
export type Request<Asked = Commands> = {
  [Name in keyof Asked]: { readonly id: number; readonly do: Name } & Asked[Name];
}[keyof Asked];

/** What a program writes. */
export type Message =
  | { readonly id: number; readonly value?: unknown; readonly error?: string }
  | ({ readonly id?: undefined } & Ended);

/** How many tasks a worker has ended, and when the last of them ended, by the machine's clock. */
export interface Ended {
  readonly finished: number;
  readonly at: number;
}

/** Milliseconds by the machine's clock, finer than a millisecond, comparable between processes. */
export function nowMs(): number {
  return performance.timeOrigin + performance.now();
}

/** Sums up samples; NaN where there are none. */
export function latencyOf(samples: readonly number[]): Latency {
  const sorted = Float64Array.from(samples).sort();
  const at = (share: number) => sorted[Math.ceil(sorted.length * share) - 1] ?? Number.NaN;
  return { count: sorted.length, p50: at(0.5), p99: at(0.99), max: at(1) };
}
