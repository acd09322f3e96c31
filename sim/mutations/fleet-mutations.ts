import type { Mutation } from "./mutations.ts";

const RETURN = "A node is cut off until its task has begun on another one, and then returns.";
const NO_PROGRAM = "The nodes lose their program, and a task with labels and `atMostOnce` arrives.";

/** Bugs by which a method runs where nobody expects it, or not at all. */
export const FLEET_MUTATIONS: readonly Mutation[] = [
  {
    name: "stopped, and still running",
    bug: "A stopping agent gives up a method that still runs, and the task begins on another node.",
    source: "etask 0.5.0",
    edits: [
      {
        file: "src/kinds/rpc/call-dispatcher.ts",
        find: '      if (call.state === "begun") continue;\n',
        replace: "",
      },
    ],
    // A12 comes first if the task begins again on the same node.
    caughtBy: ["A18", "A12"],
    when: "An agent stops while its method ignores the signal, and its process lives on.",
    plan: { seed: 1, scene: "an agent stops" },
  },
  {
    name: "back, and working on",
    bug: "An agent that was presumed dead goes on with a task that another node runs.",
    source: "etask 0.5.0",
    edits: [
      {
        file: "src/kinds/rpc/lost-calls.ts",
        find: 'call.abort("superseded");',
        replace: ";",
      },
    ],
    caughtBy: ["A19"],
    when: RETURN,
    plan: { seed: 1, scene: "an agent returns" },
  },
  {
    name: "back, and seemingly idle",
    bug: "A node shows no call, although the method of a lost one still runs there.",
    source: "etask 0.5.0",
    edits: [
      {
        file: "src/kinds/rpc/lost-calls.ts",
        find: "this.#publish(tasks)",
        replace: "this.#publish([])",
      },
    ],
    caughtBy: ["A19"],
    when: RETURN,
    plan: { seed: 1, scene: "an agent returns" },
  },
  {
    name: "blamed for its node",
    bug: "A task with labels fails for good because one node has lost its program.",
    source: "etask 0.5.0",
    edits: [
      {
        file: "src/kinds/rpc/rpc-task.ts",
        find: "Object.assign(error as Error, { final: false });",
        replace: ";",
      },
    ],
    caughtBy: ["A20"],
    when: NO_PROGRAM,
    plan: { seed: 1, scene: "the nodes lose a program" },
  },
  {
    name: "spent without a start",
    bug: "A task with `atMostOnce` is not retried, although its program has not started.",
    source: "etask 0.5.0",
    edits: [
      {
        file: "src/worker/run/attempt-calls.ts",
        find: "!workflow) this.#run.hasBegun = false;",
        replace: "!workflow);",
      },
    ],
    caughtBy: ["A20"],
    when: NO_PROGRAM,
    plan: { seed: 1, scene: "the nodes lose a program" },
  },
  {
    name: "formatted twice, in silence",
    bug:
      "A retry waits for a stopped program, which finishes and leaves no result, and runs it " +
      "again without a warning.",
    source: "etask 0.5.0",
    edits: [
      {
        file: "src/broker/retry/late-calls.ts",
        find: 'isOpen ? "runs" : "result"',
        replace: '"result"',
      },
    ],
    caughtBy: ["A21"],
    when: "A task with `atMostOnce` is cancelled, and retried while its program still runs.",
    plan: { seed: 1, scene: "a program outlasts its task" },
  },
  {
    name: "back to the broken node",
    bug: "A retry waits only 10 s for a busy node, and spends its attempts on the one that fails.",
    source: "etask 0.6.0",
    edits: [
      {
        file: "src/kinds/rpc/choose-agent.ts",
        find: "const BUSY_NODE_WAIT_MS = 3_600_000;",
        replace: "const BUSY_NODE_WAIT_MS = 10_000;",
      },
    ],
    caughtBy: ["A22"],
    when: "One node fails every call, while the others are busy with long ones.",
    plan: { seed: 1, scene: "a node fails every call" },
  },
];
