/** The rows of `npm run bench -- lists`, and what its program is asked. */
import type { Connection } from "../peers/contender.ts";
import { shown } from "../peers/report/markdown.ts";
import { JOBS_PER_TASK, MIX } from "./shop.ts";

/** The title of each row, for a store of so many tasks. Rows that change tasks follow the lists. */
export const ROWS = {
  rare: () => "100 tasks of a rare name",
  rareInMixed: (size: number) => `the same among ${shown(size * MIX.mixed)} successes of 20 names`,
  newest: () => "the newest 100",
  failures: () => "the three failures since a time",
  cancel: () => "cancel five by name, in a short queue",
  cancelInBacklog: (size: number) => `the same among ${shown(size * MIX.pending)} pending`,
  emptyQueue: () => "`queues.get` of an empty queue",
  jobCounts: (size: number) => `BullMQ's API, ${shown(size * JOBS_PER_TASK)} jobs: the counts`,
  completedJobs: () => "the same: the last 20 completed",
};

export type Row = keyof typeof ROWS;

/** How a client does a row. Lists of ids are compared without their order. */
export interface Operation {
  /** Prepares one call, and returns its right answer. It is not timed. */
  expect(): unknown;
  call(): Promise<unknown>;
}

/** The rows that a client has. */
export type Operations = Partial<Record<Row, Operation>>;

/** What a module in `clients/` passes to its `fill`. */
export interface Filling {
  readonly connection: Connection;
  readonly size: number;
  /** The built checkout whose etask is measured. Absent for BullMQ and pg-boss. */
  readonly checkout?: string;
}

/** The commands of `program.ts`. */
export interface Commands {
  readonly fill: Filling;
  readonly expect: { readonly row: Row };
  readonly call: { readonly row: Row };
}

/** Its replies. */
export interface Replies {
  readonly fill: readonly Row[];
  readonly expect: unknown;
  readonly call: Cost & { readonly answer: unknown };
}

/** What one call has taken. */
export interface Cost {
  readonly cpuMs: number;
  readonly wallMs: number;
}
