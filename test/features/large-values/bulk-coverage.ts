/** The operations and loops that `bulk-program.ts` leaves out, by the reason. */

export const OTHER_OPERATIONS = {
  "reads or changes one task": [
    "tasks.enqueue",
    "tasks.get",
    "tasks.wait",
    "tasks.why",
    "tasks.actions",
    "tasks.log",
    "tasks.signal",
    "tasks.ask",
    "tasks.cancel",
    "tasks.edit",
    "tasks.retry",
    "tasks.resolve",
    "tasks.remove",
    "schedules.get",
    "schedules.trigger",
  ],
  "reads no task": [
    "queues.pause",
    "queues.resume",
    "types.list",
    "types.resume",
    "limits.list",
    "limits.set",
    "limits.pause",
    "limits.resume",
    "limits.remove",
    "schedules.create",
    "schedules.edit",
    "schedules.preview",
    "schedules.pause",
    "schedules.resume",
    "schedules.remove",
    "findings.dismiss",
  ],
  "reads at most 200 tasks, through readBounded": ["types.pause"],
  "concerns the calls of agents, which have at most 1 MiB": [
    "agents.nodes",
    "agents.get",
    "agents.drain",
    "agents.resume",
    "agents.forget",
  ],
};

/** The Beat of the program runs these too, but they have nothing to do. */
export const OTHER_LOOPS = {
  "reads no task": [
    "lost workers",
    "permit sweeper",
    "statistician",
    "compactor",
    "space",
    "heartbeat",
  ],
  "reads keys, and states within the bound of `readBounded`": ["damage scan"],
  "reads a single page at a time, and only on PostgreSQL": ["refused deposits"],
  "concerns the calls of agents, which have at most 1 MiB": [
    "callers",
    "away agents",
    "lost calls",
  ],
};
