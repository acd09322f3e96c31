import { expect, test } from "vitest";
import type { ReadyEntry } from "../../broker/moves/take.ts";
import type { ReadyPosition } from "../../task/keys/ready-keys.ts";
import type { QueueRecord } from "../../task/records/queue-record.ts";
import { encodeRecord, type ReadyRecord } from "../../task/records/records.ts";
import { createSeededRandom } from "../../testing/seeded-random.ts";
import { createVirtualClock } from "../../testing/virtual-clock.ts";
import { resolveWorkerOptions } from "../worker-options.ts";
import { obstacleTo, type StartDeps } from "./may-start.ts";
import { Probation } from "./probation.ts";
import { QueueSettings } from "./queue-settings.ts";
import type { SlotTally } from "./slot-tally.ts";
import { Slots } from "./slots.ts";
import { TaskBatches } from "./task-batches.ts";

interface Case {
  readonly slotsMax?: number;
  readonly queue?: QueueRecord;
  readonly hasHeadroom?: boolean;
  /** Queues of the tasks that run. */
  readonly running?: readonly string[];
}

/** A worker of queue `q` that knows the task `t`. */
function workerWith({ slotsMax = 4, queue, hasHeadroom = true, running = [] }: Case = {}) {
  const runtime = { clock: createVirtualClock(), random: createSeededRandom(1) };
  const slots = new Slots(slotsMax, runtime.clock, () => {});
  const settings = new QueueSettings(["q"], () => {});
  const entry = { key: "queue/q", createRevision: 1, modRevision: 1, version: 1 };
  settings.reset(queue ? [{ ...entry, value: encodeRecord(queue) }] : [], 1);
  const tasks = { find: (name: string) => (name === "t" ? ({} as never) : undefined) };
  const here: StartDeps = {
    runtime,
    slots,
    settings,
    tasks,
    hasHeadroom: () => hasHeadroom,
    options: resolveWorkerOptions({ queues: ["q"], concurrency: slotsMax }),
    endedTrees: { shouldSkip: ({ record }) => record.parent?.id === "over" },
    probation: new Probation({
      clock: runtime.clock,
      owner: slots,
      onChange: () => {},
      recordOvertaken: async () => {},
    }),
    space: { allows: () => true },
    oldHandlers: { has: () => false },
    strictTakes: new Set(),
    retries: { holdBack: () => 0 },
  };
  for (const its of running) slots.occupy(its);
  const batches = new TaskBatches(here);
  return { here, newTally: () => batches.newTally(slots.free) };
}

function taskOf(
  record: Partial<ReadyRecord> = {},
  position: Partial<ReadyPosition> = {},
): ReadyEntry {
  return {
    key: "k",
    modRevision: 1,
    bytes: 0,
    record: { id: "a", name: "t", ...record },
    position: { queue: "q", priority: 5, sequence: "s", ...position },
  };
}

const IDLE = { idle: true } as const;
const PAUSED = { paused: { at: 0 } };

/** How many of these tasks may start together, and what stops the next one. */
function startable(tasks: readonly ReadyEntry[], here: StartDeps, tally: SlotTally) {
  for (const [count, task] of tasks.entries()) {
    const next = obstacleTo(task, here, tally);
    if (next) return { count, next };
    tally.add(task);
  }
  return { count: tasks.length, next: undefined };
}

test.each<readonly [string, ReadyEntry, Case, string | undefined]>([
  ["an ordinary task", taskOf(), {}, undefined],
  ["one of a kind that the worker does not know", taskOf({ name: "u" }), {}, "kind-unknown"],
  [
    "a step of a tree that has ended",
    taskOf({ parent: { id: "over", generation: 1 } }),
    {},
    "over",
  ],
  ["one that had to start earlier", taskOf({ expiresAt: 1 }), {}, "over"],
  ["one of a queue that is paused", taskOf(), { queue: PAUSED }, "paused"],
  [
    "one more than its queue allows",
    taskOf(),
    { queue: { concurrency: 1 }, running: ["q"] },
    "queue-limit",
  ],
  ["one more than there are places", taskOf(), { slotsMax: 1, running: ["r"] }, "places-taken"],
  ["idle work on an idle host", taskOf({}, IDLE), {}, undefined],
  ["idle work on a busy host", taskOf({}, IDLE), { hasHeadroom: false }, "no-idle-host"],
  [
    "idle work in the last free slot",
    taskOf({}, IDLE),
    { running: ["r", "r", "r"] },
    "spare-place",
  ],
  ["idle work that cannot give back the only slot", taskOf({}, IDLE), { slotsMax: 1 }, "elsewhere"],
  ["idle work that can", taskOf({ preempt: true }, IDLE), { slotsMax: 1 }, undefined],
])("may start: %s", (_what, task, given, code) => {
  const { here, newTally } = workerWith(given);
  expect(obstacleTo(task, here, newTally())?.code).toBe(code);
});

test("may start: nothing beside a task that was lost with two workers, until it has ended", () => {
  const { here, newTally } = workerWith();
  here.probation.begin({ id: "killer", name: "t", lost: 2 });
  const obstacle = obstacleTo(taskOf(), here, newTally());
  expect(obstacle?.text("q")).toMatch(
    /^starts no other task alongside task killer, which was lost with 2/,
  );
  here.probation.ended("killer");
  expect(obstacleTo(taskOf(), here, newTally())).toBeUndefined();
});

test("may start: of idle tasks so many that one slot of their queue stays free", () => {
  const { here, newTally } = workerWith({ slotsMax: 10, queue: { concurrency: 3 } });
  const idle = Array.from({ length: 5 }, (_, n) => taskOf({ id: `t${n}` }, IDLE));
  expect(startable(idle, here, newTally())).toMatchObject({
    count: 2,
    next: { code: "queue-limit" },
  });
});
