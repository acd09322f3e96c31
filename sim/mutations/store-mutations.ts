import { NARROW_MAX } from "../../src/coordination/topic-watches.ts";
import { beat, definePlan, order, worker } from "../world/define-plan.ts";
import type { Mutation } from "./mutations.ts";
import { NO_FRESH_READS } from "./no-fresh-reads.ts";

/** These checks would make up for a bug that makes the wide watch skip changes. */
const WITHOUT_TOPIC_CHECKS = {
  file: "src/coordination/topic-watches.ts",
  find: "    this.#checks?.start();",
  replace: "",
};

/** So many waits that the user watches all tasks, and reads none of them again. */
function manyWaits() {
  const numbers = Array.from({ length: NARROW_MAX + 10 }, (_, n) => 100 + n);
  return [
    ...numbers.map((n) => ({ at: 500, act: order(n, { in: 3_000 }) })),
    ...numbers.map((n) => ({ at: 800, act: { kind: "wait", id: `t${n}` } as const })),
  ];
}

/** Bugs in the handling of answers, watches and reads. */
export const STORE_MUTATIONS: readonly Mutation[] = [
  {
    name: "retry without a nonce",
    bug: "A write whose answer was lost is repeated and mistaken for another process's write.",
    source: "jetcd 0.8.2 by Jepsen (2024); FoundationDB commit_unknown_result",
    edits: [
      {
        file: "src/store/resolving-store.ts",
        find: "    if (!unknown) return this.below.commit(parts);",
        replace: "    if (!unknown || parts.length > 0) return this.below.commit(parts);",
      },
    ],
    caughtBy: ["once", "I6", "I15", "I3", "I2"],
    when: "The answer to a take is lost.",
    plan: definePlan({
      steps: [{ at: 500, act: order(1) }],
      incidents: [{ at: 0, kind: "dropReply", on: "-ready/" }],
    }),
  },
  {
    name: "give up after a lost answer",
    bug: 'An outcome whose answer was lost is not repeated: the task stays "running" forever.',
    source: "BullMQ #1656, #3185 (after a failover); Celery #10205",
    edits: [
      {
        file: "src/coordination/commit-until-known.ts",
        find: "    return isTemporary(error) && (isResent || !unwanted?.aborted);",
        replace: "    return false;",
      },
      {
        file: "src/worker/run/outcome-writer.ts",
        find: "    } catch {\n      for (const each of waiting) this.#sendAlone(each);",
        replace:
          "    } catch (error) {\n      for (const { answered } of waiting) answered.reject(error);",
      },
    ],
    caughtBy: ["I15"],
    when: "A worker is cut off for 15 s when its task ends.",
    plan: definePlan({
      cast: [worker("worker", { leaseTtl: "30s" })],
      steps: [{ at: 500, act: order(1, { moves: ["work"] }) }],
      incidents: [{ at: 600, kind: "cut off", actor: "worker", ms: 15_000 }],
    }),
  },
  {
    name: "compaction taken for granted",
    bug: "If the user may not compact, the Beat fails repeatedly without reporting why.",
    source: "etcd #8458 (with users on, Kubernetes cannot compact, and the store fills up)",
    edits: [
      {
        file: "src/beat/compactor.ts",
        find: "    if (error instanceof StoreDeniedError) return recordDenialOf(beat, sample, isHalfFull);\n",
        replace: "",
      },
    ],
    caughtBy: ["I15"],
    when: "The store is half full and refuses every compaction.",
    plan: definePlan({
      steps: [{ at: 500, act: order(1) }],
      incidents: [
        { at: 0, kind: "fill", actor: "beat", ms: 45_000 },
        { at: 0, kind: "forbid to compact", actor: "beat", ms: 0 },
      ],
      busyMs: 45_000,
    }),
  },
  {
    name: "list, then watch with a gap",
    bug: "Changes between the list and the watch are never seen.",
    source: "microsoft/etcd3 #31, #78",
    edits: [
      {
        file: "src/coordination/follower.ts",
        find: "    const { entries, revision } = await listAll(store, range);",
        replace: `    const { entries } = await listAll(store, range);
    const { revision } = await store.range(range, { limit: 1 });`,
      },
    ],
    caughtBy: ["I15", "I4", "I18"],
    when: "A queue is resumed just after a starting worker has read that it is paused.",
    plan: definePlan({
      cast: [worker("worker", { from: 1_000 })],
      steps: [
        { at: 500, act: { kind: "pause", queue: "a" } },
        { at: 500, act: order(1) },
        { at: 1_500, act: { kind: "resume", queue: "a" } },
      ],
      incidents: [{ at: 0, kind: "slow", actor: "worker", on: "answer: read queue/", ms: 1_000 }],
    }),
  },
  {
    name: "read, then watch with a gap",
    bug: "A caller waits forever for a task that ends just after the wait began.",
    source: "BullMQ #383, #161 (wait races with the event)",
    edits: [
      {
        file: "src/coordination/shared-watch.ts",
        find: "      const options = { after: run.position, ",
        replace: "      const options = { after: await owner.currentRevision(), ",
      },
      WITHOUT_TOPIC_CHECKS,
    ],
    caughtBy: ["I15"],
    when: "A task ends after a caller has read it, and before the caller's watch starts.",
    plan: definePlan({
      steps: manyWaits(),
      // Only the buggy version makes the second request, which asks where the watch should begin.
      incidents: [
        { at: 700, kind: "slow", actor: "user", on: "read meta", ms: 1 },
        { at: 710, kind: "slow", actor: "user", on: "read meta", ms: 10_000 },
      ],
    }),
  },
  {
    name: "resume from the newest revision",
    bug: "A lost watch is reopened at the store's newest revision, so changes are missed.",
    source: "etcd #18089, #20221; clients that resume from the response header",
    edits: [
      {
        file: "src/coordination/checks/checked-watch.ts",
        find: "if (isSilent) this.#openWatch?.abort();",
        replace:
          "this.#position = heartbeat?.modRevision ?? this.#position;\n    this.#openWatch?.abort();",
      },
      WITHOUT_TOPIC_CHECKS,
    ],
    caughtBy: ["I15"],
    when: "A watch stops silently, and an awaited task ends before that is detected.",
    plan: definePlan({
      steps: [...manyWaits(), { at: 1_000, act: order(2) }],
      incidents: [{ at: 2_000, kind: "watchSilent", actor: "user", on: "watch task/" }],
    }),
  },
  {
    name: "silence taken for peace",
    bug: "A silently dead watch is trusted forever; its callers hang.",
    source: "Celery #8030, #8091, #10205; Hatchet #4254 (alive, and consumes nothing)",
    edits: [
      {
        file: "src/coordination/checks/checked-store.ts",
        find: "return store.hasLosslessWatches ? store :",
        replace: "return true ? store :",
      },
    ],
    caughtBy: ["I15"],
    when: "A watch stops silently while a caller waits for a task.",
    plan: definePlan({
      steps: [
        { at: 500, act: order(1, { moves: ["dawdle"] }) },
        { at: 600, act: { kind: "wait", id: "t1" } },
      ],
      incidents: [{ at: 0, kind: "watchSilent", actor: "user", on: "watch task/" }],
    }),
  },
  {
    name: "deaf once its key is gone",
    bug: "Workers whose keys were deleted take no more tasks, and are not replaced.",
    source: "Celery and Bull after FLUSHALL; etcd's leases outlive their keys",
    edits: [
      {
        file: "src/coordination/session.ts",
        find: "if (!page) return;",
        replace: "if (!page?.entries[0]) return;",
      },
      { file: "src/worker/life.ts", find: "unlisted: () => this.#session.lose(),", replace: "" },
    ],
    caughtBy: ["I15"],
    when: "A worker's key is deleted, but not its lease.",
    plan: definePlan({
      steps: [{ at: 3_000, act: order(1) }],
      incidents: [{ at: 1_000, kind: "delete a worker", actor: "worker", ms: 0 }],
    }),
  },
  {
    name: "waiter believes an old read",
    bug: "A caller that waits for a result reads an old state after the watch has passed the end.",
    source: "found by this simulation; BullMQ #383, Celery #4561 (result() hangs)",
    edits: [NO_FRESH_READS],
    caughtBy: ["I15", "watches"],
    when: "A caller waits for a task that has ended, and reads its earlier state.",
    plan: definePlan({
      steps: [
        ...manyWaits(),
        { at: 900, act: order(2) },
        { at: 1_400, act: { kind: "wait", id: "t2" } },
      ],
      incidents: [{ at: 0, kind: "stale", actor: "user", on: "read task/t2#state" }],
    }),
  },
  {
    name: "cleaning up what was made again",
    bug: "A task that is retried by hand is removed when the retention of its first generation is over.",
    source: "BullMQ #3362 (automatic removal of tasks that are still needed)",
    edits: [
      {
        file: "src/broker/moves/move-writes.ts",
        find: "if (!hasKey(after, key))",
        replace: 'if (!hasKey(after, key) && !key.startsWith("expire/"))',
      },
    ],
    caughtBy: ["once", "I2", "I3"],
    when: "No fault: a failed task is retried by hand.",
    plan: definePlan({
      steps: [
        { at: 500, act: order(1, { moves: ["fail for good"] }) },
        { at: 1_000, act: { kind: "retry", id: "t1" } },
      ],
    }),
  },
  {
    name: "swept by an old list",
    bug: "A retried task is removed together with tasks that ended with its first generation.",
    source: "BullMQ #3362 (automatic removal of tasks that are still needed)",
    edits: [
      {
        file: "src/broker/moves/sweep.ts",
        find: '    guards: [keyUnchanged(taskKey(listed, "state"), modRevision)],',
        replace: "    guards: [],",
      },
    ],
    caughtBy: ["once", "I2", "I3"],
    when: "A task is retried by hand while its removal is under way.",
  },
  {
    name: "no turns at keys",
    bug: "Concurrent writes of one caller to one key are reordered.",
    source: "etcd #18424 (retries break the order); FoundationDB",
    edits: [
      {
        file: "src/store/group-commit-store.ts",
        find: "      if (call.locks.awaited === 0) this.#makeReady(call);",
        replace: "      this.#makeReady(call);",
      },
    ],
    caughtBy: ["once", "I15", "I2", "I3"],
    when: "A process enqueues one id twice while its earlier commits are slow.",
    plan: definePlan({
      steps: [
        { at: 500, act: order(1) },
        { at: 510, act: order(2) },
        { at: 600, act: order(3) },
        { at: 610, act: order(4, { id: "t3" }) },
      ],
      incidents: [
        { at: 0, kind: "slow", on: "+task/t1#spec", ms: 1_000 },
        { at: 0, kind: "slow", on: "+task/t2#spec", ms: 1_000 },
      ],
    }),
  },
  {
    name: "hands forgotten on an old read",
    bug: "A rescuer reads a dead worker's task as it was before the take, and skips it.",
    source: "found by this simulation; Oban #862, graphile-worker #204 (stuck after a crash)",
    edits: [NO_FRESH_READS],
    caughtBy: ["I2", "I15", "I12", "I14"],
    when: "A worker dies, and the rescuer reads its task as it was before the take.",
    plan: definePlan({
      cast: [beat("beat"), worker("old"), worker("new", { from: 1_000 })],
      steps: [{ at: 500, act: order(1, { moves: ["dawdle"] }) }],
      incidents: [
        { at: 1_000, kind: "kill", actor: "old", ms: 10_000 },
        { at: 0, kind: "stale", on: "read task/t1#" },
      ],
    }),
  },
];
