/** How many tasks the calls of a send have reached. */
export interface EventReport {
  /** One for each `to.start`, also if it has joined a task that existed. */
  readonly started: number;
  readonly signalled: number;
  /** Includes running tasks, which were asked to stop. */
  readonly cancelled: number;
  /** The send had `tx`. Its calls are made after the commit, so it has counted none. */
  readonly requested?: true | undefined;
}

/** The report of a send with `tx`. */
export const REQUESTED_REPORT: EventReport = {
  started: 0,
  signalled: 0,
  cancelled: 0,
  requested: true,
};
