/** How many tasks the calls of a send have reached. */
export interface EventReport {
  /** One for each `to.start`, also if it has joined a task that existed. */
  readonly started: number;
  readonly signalled: number;
  /** Includes running tasks, which were asked to stop. */
  readonly cancelled: number;
}
