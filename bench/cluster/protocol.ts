import type { Connection, Job } from "../peers/contender.ts";
import type { Load } from "./loads.ts";

/** What all workers and producers on one server have in common. */
export interface Setup {
  readonly connection: Connection;
  readonly load: Load;
  readonly queues: readonly string[];
  /** The checkout from which etask is loaded, unless it is this one. */
  readonly checkout: string | undefined;
}

/** A worker or a producer, with connections of its own. */
export interface Member {
  close(): Promise<void>;
}

/** A member that enqueues. */
export interface Producer extends Member {
  /** Resolves when the task is stored; in the load `awaited`, when its result has arrived. */
  send(job: Job, queue: string): Promise<unknown>;
}

/** The handler of every task. */
export type Handler = (job: Job) => Promise<void>;

/** What each module in `clients/` exports. */
export interface Client {
  startWorker(setup: Setup, run: Handler): Promise<Member>;
  openProducer(setup: Setup): Promise<Producer>;
}

/** How long a task may take to start or to return its result, before its row fails. */
export const WAIT_MS_MAX = 45_000;

/** The commands of `program.ts`. They travel as `peers/protocol.ts` describes. */
export interface Commands {
  addWorker: Setup;
  addProducer: Setup;
  /** Enqueues for so long, without waiting for answers. Only `timed` tasks report their wait. */
  send: Setup & { readonly rate: number; readonly seconds: number; readonly timed: boolean };
  count: Record<never, never>;
  /** Ends the running handlers early, waits for open calls, and resets the counts. */
  endRow: Record<never, never>;
  /** Closes all workers and producers. */
  close: Record<never, never>;
}

/** What each command is answered with. */
export interface Replies {
  addWorker: null;
  addProducer: null;
  /** The number of tasks. */
  send: number;
  count: { readonly started: number; readonly commits: number };
  /** The waits of the timed tasks, in ms. */
  endRow: readonly number[];
  close: null;
}
