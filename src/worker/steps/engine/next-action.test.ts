import { expect, test } from "vitest";
import { START } from "../../../task/steps/history-position.ts";
import { nextAction, type RunStatus } from "./next-action.ts";
import type { Step } from "./step.ts";
import type { StepState } from "./step-state.ts";

/** What the decision reads of a step, and the name by which the cases refer to it. */
type Named = Pick<Step, "name" | "key" | "kind" | "state" | "timer" | "interest" | "isLost">;
type More = Partial<Named>;

const NOW = 1_000;
const RUN: RunStatus = {
  last: START,
  historyEnd: START,
  fence: 10,
  journal: "saved",
  wokeAt: 1,
  caughtUpAt: 800,

  isWorking: false,
  isCancelled: false,
  undoReplay: undefined,
  isStopping: false,
  msUntilSleep: () => 5_000,
  holdMs: () => 0,
  hasLostLease: false,
  lacksSpace: false,
  isDry: false,
  divergence: () => undefined,
  hasUnusedSince: () => false,
};

function step(name: string, kind: Named["kind"], state: StepState, more: More = {}): Named {
  return {
    name,
    key: name,
    kind,
    state,
    timer: undefined,
    interest: "awaited",
    isLost: false,
    ...more,
  };
}

const ready = (name: string, more?: More) => step(name, "function", { is: "ready" }, more);
const paused = (name: string, until: number) => step(name, "function", { is: "paused", until });
const ended = (name: string, revision: number, kind: Named["kind"] = "function") =>
  step(name, kind, {
    is: "ended",
    position: [revision, name, 0],
    revision,
    time: 500,
    result: { value: 1 },
  });
const open = (name: string, seenAt = 99) =>
  step(name, "signal", { is: "open", seenAt, seenTime: NOW });
const signal = (name: string, revision: number, time = 500, more?: More) =>
  step(name, "signal", { is: "arrived", revision, time }, more);
const sleep = (name: string, due: number, storedAt = 11) =>
  step(name, "time", { is: "blocked" }, { timer: { due, storedAt } });

const REPLAY: Partial<RunStatus> = { historyEnd: [5, "b", 0] };
const CANCEL = { isCancelled: true };

const CASES: [what: string, steps: Named[], action: string, run?: Partial<RunStatus>][] = [
  ["recorded events keep their order", [ended("b", 5), ended("a", 4)], "deliver a", REPLAY],
  ["nothing starts during a replay", [ready("f"), ended("b", 5)], "deliver b", REPLAY],
  ["a function starts before a new event", [signal("s", 20), ready("f")], "start f"],
  ["deadlines are stored before a start", [ready("f")], "flush", { journal: "queued" }],
  ["the first signal comes first", [signal("b", 21), signal("a", 20)], "record a"],
  ["an open step is read up to the event", [signal("a", 20), open("b", 19)], "read b"],
  ["a signal in time beats a due timer", [sleep("t", 600), signal("s", 20)], "record s"],
  ["a timer beats a late signal", [sleep("t", 400), signal("s", 20)], "record t"],
  ["an earlier signal beats a later request", [sleep("t", 400, 21), signal("s", 20)], "record s"],
  ["a timer does not trust older reads", [sleep("t", 900), open("s")], "catch up"],
  ["a timer that was due at the take does", [sleep("t", 800), open("s")], "record t"],
  ["a timer alone needs no read", [sleep("t", 900)], "record t"],
  ["a timer never ends early", [sleep("t", 1_500), signal("s", 20, 2_000)], "store timer again t"],
  [
    "a wait that has lost takes no signal",
    [signal("s", 20, 500, { interest: "no longer" }), sleep("t", 1_200)],
    "wait 200",
  ],
  ["an event comes before a further try", [paused("f", 900), signal("s", 20)], "record s"],
  ["a further try starts when it is due", [paused("f", 900), open("s")], "start f"],
  ["a loser does not start", [ready("f", { isLost: true }), open("s")], "wait 5000"],
  ["a handler sleeps when it has rested", [open("s")], "sleep", { msUntilSleep: () => 0 }],
  [
    "a handler does not sleep on an event that is held",
    [ended("a", 20)],
    "wait 30",
    { msUntilSleep: () => 0, holdMs: ([revision]) => (revision === 20 ? 30 : 0) },
  ],
  ["a stop gives the task back", [ready("f"), open("s")], "release", { isStopping: true }],
  ["a cancel starts nothing", [ready("f"), ended("task", 20, "task")], "cancel", CANCEL],
  ["a cancel delivers a running function", [ended("f", 20), open("s")], "deliver f", CANCEL],
];

test.each(CASES)("next action: %s", (_, steps, expected, run) => {
  const action = nextAction(steps as Step[], { ...RUN, ...run }, NOW);
  const about = [
    ...("step" in action ? [action.step.name] : []),
    ...("steps" in action ? action.steps.map(({ name }) => name) : []),
    ...("ms" in action ? [action.ms] : []),
  ];
  expect([action.do, ...about].join(" ")).toBe(expected);
});
