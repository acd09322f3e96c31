import type { Figures } from "./figures.ts";

/** What a program needs to reach the servers of its contender; travels as JSON. */
export type Connection = Readonly<Record<string, string | number | boolean>>;

/** The running servers of a contender, with their data in a directory that goes with them. */
export interface Servers extends AsyncDisposable {
  readonly connection: Connection;
  /** The processes whose costs are the server's, each with all its descendants. */
  readonly pids: readonly number[];
  /** Does the background maintenance that a long-running server would have done by now. */
  maintain?(): Promise<void>;
  /** Makes every flush to the disk take so much longer. */
  delayFlushes?(ms: number): Promise<void>;
  /** The WAL, transaction ids and statements of `action`, per task that it reports. */
  count?(action: () => Promise<number>): Promise<Figures>;
}

/** How to start a program that produces or works; it speaks `protocol.ts`. */
export interface ProgramCommand {
  readonly file: string;
  readonly args: readonly string[];
  /** It can be closed and opened again, on other servers. */
  readonly stays: boolean;
}

/** One queue in one configuration, as the process that measures sees it. */
export interface Contender {
  readonly name: string;
  readonly title: string;
  /** Its settings, for whoever reads the results. */
  readonly configuration: string;
  readonly program: ProgramCommand;
  /** It is the etask of this other checkout; see `base.ts`. */
  readonly checkout?: string;
  /** Producer and worker are one process. */
  readonly oneProcess?: true;
  /** It is the limit that others are held against, not a queue. */
  readonly raw?: true;
  /** Tasks at once in one worker where a scenario does not say; see {@link CONCURRENCY}. */
  readonly concurrency: number;
  /** Why it cannot take part, by the name of a scenario or the key of one of its variants. */
  readonly cannot: Readonly<Record<string, string>>;
  /** It counts starts in windows that follow one another: a second across two may have more. */
  readonly fixedWindows?: true;
  /** The program that is not installed, and what to do; `undefined` when all is there. */
  missing(): Promise<string | undefined>;
  /** Its version and its server's, for the results. */
  versions(): Promise<readonly string[]>;
  start(): Promise<Servers>;
}

/**
 * For a contender that keeps its tasks just as another one does: what takes a million tasks is
 * measured with that one.
 */
export function likeTwin(title: string): Contender["cannot"] {
  const reason = `as ${title}`;
  return { "backlog-1000000": reason, delayed: reason };
}

/** Tasks at once in one worker, for contenders that have no reason for another figure. */
export const CONCURRENCY = 100;

/** The input of every task. */
export interface Job {
  readonly payload: string;
  /** When it was enqueued or is due, in ms by the machine's clock; its start is then timed. */
  readonly at?: number;
  /** It runs for so long and reports its progress meanwhile. */
  readonly progress?: { readonly forMs: number; readonly everyMs: number };
  /** It runs for so long and does nothing. */
  readonly lastsMs?: number;
  /** For whom it is. */
  readonly customer?: string;
}

/** A limit that all tasks of a queue have; each contender has its own way to say so. */
export interface Limit {
  /**
   * `running`: so many at once. `starts`: so many in a second. `ready`: customers take turns, with
   * so many tasks each.
   */
  readonly kind: "running" | "starts" | "ready";
  readonly count: number;
  /** It holds for each customer by itself. */
  readonly byCustomer?: true;
}

/** Where a job goes. */
export interface Destination {
  readonly queue: string;
  /** It must not start before this time, in ms by the machine's clock. */
  readonly dueAt?: number;
  readonly limit?: Limit;
}

/** Tasks that depend on each other. Each gets 100 bytes from the one before and returns them. */
export interface Workflow {
  /**
   * `fan-out`: `parts` tasks side by side, and one that gets all their results. `chain`: one after
   * the other. `diamond`: a, then b and c, then d, which gets the results of both. `steps`: one
   * handler that calls `parts` functions, and stores the result of each before it calls the next.
   * `transactions`: the same, and each function inserts a row in a transaction.
   */
  readonly shape: "fan-out" | "chain" | "diamond" | "steps" | "transactions";
  readonly parts: number;
}

/** Where workflows wait: with some contenders, definitions of tasks say so. */
export const WORKFLOWS = "workflows";

/** How a client works. */
export interface Work {
  readonly queue: string;
  readonly concurrency: number;
  /** The limit that the queue's tasks were enqueued with. */
  readonly limit?: Limit;
  /** The handler; `report` writes a progress of 0 to 100. */
  run(job: Job, report: (percent: number) => unknown): void | Promise<void>;
  /** To be called when the queue says that so many more have ended; of a workflow, the last one. */
  finished(count: number): void;
  /** To be called for each call of a handler, but for those of tasks within a workflow. */
  called?(): void;
}

/** A contender as its producers and workers see it. Modules export `open(connection)`. */
export interface Client extends AsyncDisposable {
  /** Resolves when the task is as durable as this contender makes it. */
  enqueue(job: Job, to: Destination): Promise<unknown>;
  /** The same in a transaction of the application, which is committed. */
  enqueueInTransaction?(job: Job, to: Destination): Promise<unknown>;
  enqueueMany(jobs: readonly Job[], to: Destination): Promise<unknown>;
  /** Enqueues, and resolves when the producer has the result. */
  call?(job: Job, to: Destination): Promise<unknown>;
  /** Begins so many workflows in {@link WORKFLOWS}. */
  begin?(workflow: Workflow, job: Job, count: number): Promise<unknown>;
  /** Begins a workflow of so many function steps, and resolves when the producer has its result. */
  callSteps?(steps: number, job: Job): Promise<unknown>;
  /** Resolves to what stops it, when it is ready to work. */
  work(work: Work): Promise<() => Promise<void>>;
  /** Prepares a queue, where that is a step of its own. */
  prepare?(queue: string): Promise<unknown>;
  /** Removes all that is kept of ended tasks, as it would when their time is over. */
  removeEnded?(queue: string): Promise<unknown>;
}
