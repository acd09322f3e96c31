import type { Handler, Member } from "../cluster/protocol.ts";
import type { Job } from "../peers/contender.ts";

/** The tasks that a worker runs at once. */
export const SLOTS = 10;
/** The tasks of a chain. */
export const LINKS = 5;
/** The steps or children of a workflow. */
export const PARTS = 6;

/** What a producer enqueues. The handler runs once for each step, child or link. */
export type Shape = "task" | "steps" | "children" | "chain";

/**
 * What clients are set up for: `latency` for one operation at a time, `backlog` for busy slots,
 * `keyed` for one running task in the whole cluster, and `traffic` with the default polling.
 */
export type Purpose = "latency" | "backlog" | "keyed" | "traffic";

/** What the workers and the producer of a row have in common. */
export interface Setup {
  readonly url: string;
  readonly purpose: Purpose;
  /** The checkout from which etask is loaded, unless it is this one. */
  readonly checkout: string | undefined;
}

/** The setup of a worker. If it `installs`, it also creates its queue. */
export type WorkerSetup = Setup & { readonly installs: boolean };

/** A member that enqueues. */
export interface Producer extends Member {
  /** Resolves when the task is stored; if `awaited`, when its result has arrived. */
  send(job: Job, shape: Shape, awaited: boolean): Promise<unknown>;
}

/** What each module in `clients/` exports. */
export interface Client {
  startWorker(setup: WorkerSetup, run: Handler): Promise<Member>;
  openProducer(setup: Setup): Promise<Producer>;
}

/** A call or a run of the handler, by `monotonicMs`. */
export interface Span {
  readonly from: number;
  readonly to: number;
}

/** The commands of `program.ts`. They travel as `peers/protocol.ts` describes. */
export interface Commands {
  addWorker: WorkerSetup;
  openProducer: Setup;
  /** Enqueues a task for each of the durations: all at once, or one `everyMs`. */
  send: {
    readonly durationsMs?: readonly number[];
    readonly everyMs?: number;
    readonly bytes?: number;
    readonly shape?: Shape;
    readonly awaited?: boolean;
  };
  /** Returns and forgets the runs of the handler that have ended. */
  takeRuns: Record<never, never>;
  /** Closes all workers and the producer. */
  close: Record<never, never>;
}

/** What each command is answered with. */
export interface Replies {
  addWorker: null;
  openProducer: null;
  send: Span;
  takeRuns: readonly Span[];
  close: null;
}
