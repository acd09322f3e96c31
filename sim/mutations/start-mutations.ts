import { definePlan, order } from "../world/define-plan.ts";
import type { Mutation } from "./mutations.ts";

/** Bugs by which tasks wait beside free slots. */
export const START_MUTATIONS: readonly Mutation[] = [
  {
    name: "heard, and not taken",
    bug: "A worker hears of a task and has a place, and takes it half a minute later.",
    source: "Hatchet #4254, Celery #8030 (alive, connected, and consumes nothing)",
    edits: [
      {
        file: "src/worker/take/shard-follower.ts",
        find: "    onChangeAt(revision);\n    changed();\n",
        replace: "    onChangeAt(revision);\n",
      },
    ],
    caughtBy: ["I18"],
    when: "No fault: a task is enqueued while its worker has nothing to do.",
    plan: definePlan({ steps: [{ at: 3_000, act: order(1) }] }),
  },
  {
    name: "alone, and silent about it",
    bug: "A worker starts nothing for a while, beside a task that may end it, and tells nobody why.",
    source: "etask, which said that the next task should start within a second",
    edits: [
      {
        file: "src/worker/take/unused-slots.ts",
        find: "    if (probation.suspect) return obstacleFrom(queueObstacle(first, this.#deps), first);",
        replace: "    if (probation.suspect) return obstacleFrom(undefined, first);",
      },
    ],
    caughtBy: ["I18"],
    when: "The worker of a task is killed twice; then another task comes.",
    plan: definePlan({
      steps: [
        { at: 500, act: order(1, { moves: ["hang", "hang", "hang"] }) },
        { at: 11_000, act: order(2) },
      ],
      incidents: [2_000, 6_000].map((at) => ({ at, kind: "kill", actor: "worker", ms: 100 })),
      busyMs: 20_000,
    }),
  },
];
