/**
 * Bugs that break the rules, as edits of the engine's sources.
 *
 * Each listed seed showed its bug when it was chosen, and one is enough. A change of `generate.ts`
 * gives the seeds other programs: then try seeds from 1 on in `shownBy`.
 */

import type { Edit } from "../../../sim/mutations/mutations.ts";
import type { Mode } from "./check.ts";
import type { Setting } from "./play-engine.ts";
import type { Leaf, Node, Part, Program } from "./program.ts";

export interface KnownBug {
  /** Its number in src/worker/steps/engine/README.md. */
  readonly rule: number;
  readonly bug: string;
  readonly edits: readonly Edit[];
  /** What differs from the model with the bug, and agrees with it otherwise. */
  readonly shownBy:
    | { readonly mode: Mode; readonly seeds: readonly number[] }
    | { readonly program: Program; readonly setting: Setting };
}

const edit = (file: string, find: string, replace: string): Edit => ({ file, find, replace });

const DECISION = "src/broker/retry/decision.ts";
const LOOP = "src/worker/steps/engine/loop.ts";
const NAMES = "src/worker/steps/engine/repeated-names.ts";
const NEXT_ACTION = "src/worker/steps/engine/next-action.ts";
const MANUAL_RETRY = "src/task/steps/manual-retry.ts";
const PLAN = "src/broker/retry/plan.ts";
const RACE = "src/worker/steps/kinds/race-work.ts";
const TRIES = "src/worker/steps/kinds/tries.ts";
const UNDO = "src/worker/steps/kinds/undo.ts";
const WAIT = "src/worker/steps/kinds/wait.ts";

const INSTALL_ON_A_VM: Program = {
  timed: true,
  signals: [],
  body: {
    id: "n1",
    kind: "sequence",
    nodes: [
      {
        id: "s1",
        name: "vm",
        kind: "step",
        work: { id: "f1", ms: 100 },
        options: {},
        undo: { work: { id: "fu1", ms: 100 } },
      },
      { id: "s2", name: "install", kind: "step", work: { id: "f2", ms: 100 }, options: {} },
      {
        id: "s3",
        name: "dns",
        kind: "step",
        work: { id: "f3", ms: 100, fails: 1, heals: true },
        options: {},
      },
    ],
  },
};

const IO: Node = { id: "n3", kind: "plain", ms: 1_000 };
const WORK: Node = { id: "f4", name: "f4", kind: "step", work: { id: "f4", ms: 50 }, options: {} };

/**
 * A branch does I/O of its own while the other one sleeps. If it is lost, the sleep wins. A replay
 * repeats the I/O, so times are not compared; for that reason no random program has such a race.
 */
const IO_IN_A_BRANCH: Program = {
  body: {
    id: "n1",
    kind: "branches",
    nodes: [
      { id: "n2", kind: "sequence", nodes: [IO, WORK] },
      { id: "s5", name: "s5", kind: "sleep", ms: 30_000 },
    ],
  },
  signals: [],
  timed: false,
};

const SLEEP = { id: "s3", name: "s3", kind: "sleep", ms: 100 } as const;
const TASK: Node = { id: "s4", name: "s4", kind: "run", work: { id: "s4", ms: 200 }, options: {} };

/**
 * If both end during a downtime, the sleep comes first but is recorded last. The second sleep
 * causes a replay.
 */
const SLEEP_BEFORE_TASK: Program = {
  body: {
    id: "n1",
    kind: "sequence",
    nodes: [
      { id: "n2", kind: "Promise.all", parts: [{ helper: SLEEP }, { helper: TASK }] },
      { id: "s5", name: "s5", kind: "sleep", ms: 500 },
    ],
  },
  signals: [],
  timed: true,
};

/** The task ends one millisecond before the sleep. */
const TASK_JUST_BEFORE_SLEEP: Program = {
  body: { id: "n1", kind: "branches", nodes: [{ ...SLEEP, ms: 201 }, TASK] },
  signals: [],
  timed: true,
};

const stepOf = (id: string, ms: number): Leaf => ({
  id,
  name: id,
  kind: "step",
  work: { id, ms },
  options: {},
});

const ownIo = (ms: number): Node => ({ id: `n${ms}`, kind: "plain", ms });
const reserve = (ms: number): Node => ({
  ...stepOf(`f${ms}`, ms),
  undo: { work: { id: `fu${ms}`, ms: 0 } },
});

/** Two parallel branches run a step after `first`. Then the workflow sleeps, and fails. */
function afterTwo(first: (ms: number) => Node): Program {
  const parts = [100, 130].map((ms): Part => {
    const nodes = [first(ms), stepOf(`f${ms + 1}`, 10)];
    return { helper: { id: `n${ms + 1}`, kind: "sequence", nodes } };
  });
  const nodes: Node[] = [
    { id: "n1", kind: "Promise.all", parts },
    { id: "s2", name: "s2", kind: "sleep", ms: 1_000 },
    { id: "n3", kind: "throw" },
  ];
  return { timed: first !== ownIo, signals: [], body: { id: "n0", kind: "sequence", nodes } };
}

export const KNOWN_BUGS: readonly KnownBug[] = [
  {
    rule: 1,
    bug: "a replay orders events by the revisions of their records",
    edits: [
      edit(
        "src/worker/steps/engine/step.ts",
        "position: eventPosition(this.key, stored),",
        `position: stored === this.stored && this.kind !== "race"
          ? [revision, this.key, 0]
          : eventPosition(this.key, stored),`,
      ),
    ],
    shownBy: {
      program: SLEEP_BEFORE_TASK,
      setting: { awake: 0, downtime: { from: 50, until: 1_000 } },
    },
  },
  {
    rule: 2,
    bug: "a deadline starts anew in a replay",
    edits: [edit(WAIT, "this.#deadline = record.until;", "this.#deadline = getDeadline()?.until;")],
    shownBy: { mode: "stop", seeds: [1, 7, 20] },
  },
  {
    rule: 3,
    bug: "a signal counts from when it is read",
    edits: [
      edit(
        WAIT,
        "(oldest && readOr(oldest, decodeUnreadSignal)?.at) ?? reading.time",
        "reading.time",
      ),
    ],
    shownBy: { mode: "downtime", seeds: [16, 41, 50] },
  },
  {
    rule: 3,
    bug: "a timer that is overdue goes after all stored events",
    edits: [
      edit(NEXT_ACTION, "timer.due < event.time && timer.storedAt < event.revision", "false"),
    ],
    shownBy: { mode: "downtime", seeds: [89, 106, 111] },
  },
  {
    rule: 3,
    bug: "a timer overtakes an event that was stored a few milliseconds before it was due",
    edits: [edit(NEXT_ACTION, "timer.due < event.time &&", "timer.due < event.time + 5 &&")],
    shownBy: {
      program: TASK_JUST_BEFORE_SLEEP,
      setting: { awake: 0, downtime: { from: 50, until: 1_000 } },
    },
  },
  {
    rule: 3,
    bug: "a date that has passed goes after the events that are stored already",
    edits: [edit(WAIT, "if (this.#isDate) return", "if (false) return")],
    shownBy: { mode: "dates", seeds: [3, 52, 105] },
  },
  {
    rule: 3,
    bug: "a date from before the task's creation overtakes stored events",
    edits: [edit(WAIT, " && deadline.until >= host.spec.createdAt", "")],
    shownBy: { mode: "dates", seeds: [4, 15, 51] },
  },
  {
    rule: 4,
    bug: "a wait that has lost consumes a signal",
    edits: [
      edit(NEXT_ACTION, 'return kind !== "signal" || interest !== "no longer";', "return true;"),
    ],
    shownBy: { mode: "awake", seeds: [231] },
  },
  {
    rule: 4,
    bug: "the id of a signal counts twice",
    edits: [
      edit(
        "src/broker/moves/signal.ts",
        "earlier && earlier.modRevision >= task.createRevision",
        "0",
      ),
    ],
    shownBy: { mode: "awake", seeds: [158, 576] },
  },
  {
    rule: 5,
    bug: "nothing is delivered while a function waits for its retry",
    edits: [
      edit(
        NEXT_ACTION,
        "  // A write under way may become the earliest event.\n",
        `const [paused] = inState(steps, "paused").filter(({ kind }) => kind === "function");
        if (paused && paused.state.until <= now) return undefined;
        if (paused) return { do: "wait", ms: paused.state.until - now, freesSlot: false };`,
      ),
    ],
    shownBy: { mode: "awake", seeds: [9, 20, 55] },
  },
  {
    rule: 5,
    bug: "the functions of a workflow share one count of tries",
    edits: [
      edit(
        TRIES,
        "new Try(this.#step, this.failedCount + 1)",
        "new Try(this.#step, (this.#step.engine.journal.failedTries ?? this.failedCount) + 1)",
      ),
      edit(
        TRIES,
        "const tries = call.attempt;",
        "const tries = (this.#step.engine.journal.failedTries = call.attempt);",
      ),
    ],
    shownBy: { mode: "long", seeds: [2, 30, 41] },
  },
  {
    rule: 6,
    bug: "a replay starts a loser again before it gets to the end of the race",
    edits: [
      edit(
        NEXT_ACTION,
        "replayAction = replay(all, steps, run);",
        `replayAction = startNew(all.filter((step) => step.isLost && step.kind === "function"), run) ??
        replay(all, steps, run);`,
      ),
    ],
    shownBy: { mode: "asleep", seeds: [25, 89, 90] },
  },
  {
    rule: 6,
    bug: "a manual retry starts the losers of every race again",
    edits: [
      edit(MANUAL_RETRY, "races.filter(winnerRunsAgain)", "races"),
      edit(MANUAL_RETRY, " && !this.#lostSteps.has(key);", ";"),
    ],
    shownBy: { mode: "retry", seeds: [945, 1191, 1197] },
  },
  {
    rule: 7,
    bug: "a function that has lost is not told to stop",
    edits: [edit(TRIES, 'this.abort("cancelled");', "")],
    shownBy: { mode: "awake", seeds: [13, 22, 47] },
  },
  {
    rule: 7,
    bug: "a task that has lost is not cancelled",
    edits: [edit(RACE, "this.#cancelLosingTasks(stored, race);", "")],
    shownBy: { mode: "awake", seeds: [9, 43, 47] },
  },
  {
    rule: 7,
    bug: "of two branches that settle at once without a step, one with an inner race wins",
    edits: [edit(RACE, " && !engine.history.followsIoRace", "")],
    shownBy: { mode: "awake", seeds: [121] },
  },
  {
    rule: 8,
    bug: "a function starts after a cancel",
    edits: [
      edit(
        NEXT_ACTION,
        "  if (run.isCancelled) return afterCancel(all, run);",
        `const fresh = inState(all, "ready").filter(({ kind }) => kind === "function");
        if (run.isCancelled && fresh.length > 0) return { do: "start", steps: fresh };
        if (run.isCancelled) return afterCancel(all, run);`,
      ),
    ],
    shownBy: { mode: "cancel", seeds: [318, 476, 672] },
  },
  {
    rule: 9,
    bug: "a worker that stops lets an awake handler sleep",
    edits: [
      edit(NEXT_ACTION, "const mustRequeue = run.isStopping || ", "const mustRequeue = "),
      edit(LOOP, " || workflow.host.isStopping;", ";"),
      // Otherwise the worker would wake it again, as one that has just gone to sleep.
      edit(
        "src/worker/run/executor.ts",
        'outcome.kind === "asleep" && !isCanvasAttempt(attempt)',
        'outcome.kind === "asleep" && !isCanvasAttempt(attempt) && !this.awake.isEnding',
      ),
    ],
    shownBy: { program: IO_IN_A_BRANCH, setting: { awake: 5_000, stopAt: 500 } },
  },
  {
    rule: 9,
    bug: "a worker that stops does not wake what it has just put to sleep",
    edits: [
      edit("src/worker/life.ts", "await this.#executor.abandonedHandlers.wakeRecent();", ";"),
    ],
    shownBy: { program: IO_IN_A_BRANCH, setting: { awake: 100, stopAt: 500 } },
  },
  {
    rule: 10,
    bug: "a manual retry repeats a failure that was handled",
    edits: [edit(MANUAL_RETRY, "if (this.#keptFailures.has(key)) return false;", "")],
    shownBy: { mode: "retry", seeds: [12, 31, 221] },
  },
  {
    rule: 10,
    bug: "a manual retry keeps the fatal failure if a step has followed it",
    edits: [edit(DECISION, " && !isFatal(each)", "")],
    shownBy: { mode: "retry", seeds: [165, 422, 964] },
  },
  {
    rule: 11,
    bug: "steps are undone in the order of their requests",
    edits: [edit(UNDO, "of keys.toReversed())", "of keys)")],
    shownBy: { mode: "undo", seeds: [7, 59] },
  },
  {
    rule: 11,
    bug: "a race does not undo its losers",
    edits: [edit(UNDO, "if (keys.length === 0) return undefined;", "return undefined;")],
    shownBy: { mode: "undo", seeds: [143] },
  },
  {
    rule: 11,
    bug: "the replay before the undos leaves out the last events",
    edits: [
      edit(
        NEXT_ACTION,
        "if (step) return deliverOrWait(step, run);\n  const holdMs = run.holdMs(END);",
        "const holdMs = run.holdMs(step?.state.position ?? END);",
      ),
    ],
    shownBy: { mode: "undo", seeds: [7, 59] },
  },
  {
    rule: 12,
    bug: "a manual retry keeps the steps that were undone",
    edits: [edit("src/broker/retry/ended-run.ts", 'record.result === "undone"', "false")],
    shownBy: { mode: "undo", seeds: [72] },
  },
  {
    rule: 12,
    bug: "a retry from a step keeps what has followed it",
    edits: [edit("src/broker/retry/steps-from.ts", "if (!end) return [first];", "return [first];")],
    shownBy: { mode: "from", seeds: [5, 9] },
  },
  {
    rule: 12,
    bug: "a plan omits the steps that run again",
    edits: [edit(PLAN, 'reruns: merged("reruns")', "reruns: []")],
    shownBy: { program: INSTALL_ON_A_VM, setting: { awake: 0, retryAt: 2_000 } },
  },
  {
    rule: 12,
    bug: "a plan does not warn of work on top of an undone step",
    edits: [edit("src/broker/retry/warnings.ts", "kept.length > 0", "false")],
    shownBy: { program: INSTALL_ON_A_VM, setting: { awake: 0, retryAt: 2_000 } },
  },
  {
    rule: 12,
    bug: "a retry does not wait for the tasks of the old run",
    edits: [
      edit(
        "src/broker/retry/begin-run.ts",
        "sequence, hasOpenSteps, byHook",
        "sequence, hasOpenSteps: false, byHook",
      ),
    ],
    shownBy: { mode: "hurry", seeds: [2, 11] },
  },
  {
    rule: 12,
    bug: "the next round does not wait for the tasks of the last one",
    edits: [
      edit("src/worker/run/start-over.ts", "hasSteps(state) &&", "false &&"),
      // The search for hooks would find the open tasks too.
      edit("src/broker/retry/forgotten-hooks.ts", "if (!hasEnded) return", "if (false) return"),
    ],
    shownBy: { mode: "again", seeds: [1, 25] },
  },
  {
    rule: 13,
    bug: "since is true wherever the old code has been",
    edits: [
      edit(
        "src/worker/steps/kinds/since-answer.ts",
        "if (history.hasPassed(",
        "return true; if (history.hasPassed(",
      ),
    ],
    shownBy: { mode: "deploy", seeds: [4, 6] },
  },
  {
    rule: 13,
    bug: "a bad deploy fails a workflow",
    edits: [edit("src/worker/run/attempt-stages.ts", "return paused || ", "return ")],
    shownBy: { mode: "rollback", seeds: [2, 7] },
  },
  {
    rule: 14,
    bug: "a workflow that starts over leaves its senders waiting",
    edits: [
      edit(
        "src/task/steps/open-asks.ts",
        "readOr(sent, decodeSent)?.answer) return;",
        "sent) return;",
      ),
    ],
    shownBy: { mode: "again", seeds: [40] },
  },
  {
    rule: 14,
    bug: "an answer goes to the first signal of its name",
    edits: [
      edit("src/worker/steps/kinds/answers.ts", "this.#received.findLast(", "this.#received.find("),
    ],
    shownBy: { mode: "ask", seeds: [5, 10] },
  },
  {
    rule: 19,
    bug: "a name is numbered after the handler's own I/O",
    edits: [edit(NAMES, "isLate || isAfter ?", "false ?")],
    shownBy: { program: afterTwo(ownIo), setting: { awake: 0, repeats: "kind" } },
  },
  {
    rule: 19,
    bug: "a use that follows another step keeps its number",
    edits: [edit(NAMES, "if (hasMoved) uses.moved", "if (false) uses.moved")],
    shownBy: { program: afterTwo(reserve), setting: { awake: 0, repeats: "kind", sequel: 1 } },
  },
];
