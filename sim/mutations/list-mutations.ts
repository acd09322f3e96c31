import { FILL_DELAY_MS } from "../../src/task/processes/index-fill.ts";
import { definePlan, order } from "../world/define-plan.ts";
import type { Mutation } from "./mutations.ts";

const INDEXING_STORE = "src/task/processes/indexing-store.ts";
const INDEX_FILL = "src/task/processes/index-fill.ts";

const UPGRADED = { layout: 3, upgrade: { at: 1_000 }, busyMs: FILL_DELAY_MS + 4_000 };
const FILLED_AT = UPGRADED.upgrade.at + FILL_DELAY_MS;

/** Bugs by which the index of tasks, or a list, differs from the tasks. */
export const LIST_MUTATIONS: readonly Mutation[] = [
  {
    name: "a lane that a restore has lost",
    bug: "After a restore, lists miss all tasks of one state, queue and name.",
    source: "considered during development",
    edits: [
      {
        file: INDEXING_STORE,
        find: "[this.#epoch, this.#lanesOfEpoch] = [epoch, new Map()];",
        replace: "this.#epoch = epoch;",
      },
    ],
    caughtBy: ["I20"],
    when: "A restore loses the first task of a queue, and its producer enqueues another one.",
    plan: definePlan({
      steps: [
        { at: 1_100, act: order(1) },
        { at: 5_000, act: order(2) },
        { at: 6_000, act: order(3) },
      ],
      restores: [{ at: 1_000, lostMs: 600, awayMs: 20 }],
    }),
  },
  {
    name: "indexed in an older layout",
    bug: "A store of layout 3 fills with keys that 0.11.0 never deletes.",
    source: "considered during development",
    edits: [
      {
        file: INDEXING_STORE,
        find: "writesIndex ? fits : fitsWithoutIndex",
        replace: "fits",
      },
    ],
    caughtBy: ["I20"],
    when: "No fault: a task ends in a store of layout 3.",
    plan: definePlan({ layout: 3, steps: [{ at: 500, act: order(1) }] }),
  },
  {
    name: "indexed as it was",
    bug: "An upgrade lists a task in a state that it has left, and nothing deletes that entry.",
    source: "considered during development",
    edits: [
      {
        file: "src/task/processes/late-entry.ts",
        find: "guards: taskAsRead(task)",
        replace: "guards: []",
      },
    ],
    caughtBy: ["I20"],
    when: "A task is cancelled while the upgrade's write of its entry is under way.",
    plan: definePlan({
      ...UPGRADED,
      steps: [
        { at: 500, act: order(1, { in: "1m" }) },
        { at: FILLED_AT + 500, act: { kind: "cancel", id: "t1", graceMs: 0 } },
      ],
      incidents: [{ at: 2_000, kind: "slow", actor: "upgrader", on: "commit +by/", ms: 1_500 }],
    }),
  },
  {
    name: "filled too soon",
    bug: "An upgrade misses a commit that was built for the older layout, and lists lack its task.",
    source: "found by this simulation",
    edits: [{ file: INDEX_FILL, find: "COMMIT_MS = 20_000", replace: "COMMIT_MS = 2_000" }],
    caughtBy: ["I20"],
    when: "A cancel arrives 5 s late during an upgrade, and its caller has died.",
    plan: definePlan({
      ...UPGRADED,
      steps: [
        { at: 500, act: order(1, { in: "1m" }) },
        { at: 9_500, act: { kind: "cancel", id: "t1", graceMs: 0 } },
      ],
      incidents: [
        { at: 9_000, kind: "late", actor: "user", on: "+task/t1#state", ms: 2_000 },
        { at: 9_600, kind: "kill", actor: "user", ms: 1_000 },
      ],
    }),
  },
  {
    name: "an upgrade's entry stays",
    bug: "The entries that an upgrade has written outlive their tasks.",
    source: "considered during development",
    edits: [
      {
        file: "src/broker/moves/filled-entries.ts",
        find: "if (olderParts.size === 0) return parts;",
        replace: "if (olderParts.size >= 0) return parts;",
      },
    ],
    caughtBy: ["I20"],
    when: "No fault: a task succeeds before an upgrade, and its retention ends after it.",
    plan: definePlan({
      ...UPGRADED,
      steps: [{ at: 500, act: order(1, { retention: "1m" }) }],
      clean: true,
    }),
  },
  {
    name: "the newest do not run",
    bug: "A list of the latest tasks lacks the running ones.",
    source: "considered during development",
    edits: [
      {
        file: "src/task/query/recent.ts",
        find: "let found = await runningTasks(listing, index);",
        replace: "let found = [];",
      },
    ],
    caughtBy: ["I21"],
    when: "No fault: a task runs.",
    plan: definePlan({ steps: [{ at: 500, act: order(1, { moves: ["dawdle"] }) }], busyMs: 700 }),
  },
  {
    name: "a page begins too late",
    bug: "A list or a bulk change skips one task after each page.",
    source: "considered during development",
    edits: [
      {
        file: "src/task/query/indexed-ids.ts",
        find: "ids.findLastIndex((id) => id <= after) + 1",
        replace: "ids.findLastIndex((id) => id <= after) + 2",
      },
    ],
    caughtBy: ["I21"],
    when: "No fault: more tasks match than fit on a page.",
    plan: definePlan({
      steps: [1, 2, 3, 4, 5, 6, 7, 8].map((n) => ({ at: 500, act: order(n, { in: "20s" }) })),
    }),
  },
];
