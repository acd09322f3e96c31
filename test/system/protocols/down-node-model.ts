/**
 * The rules for a node that is down and for late results (`docs/guides/agents.md`), as a
 * model that is small enough to check state by state.
 *
 * A workflow has the only permit of a limit, and its step reboots a node that may never return. An
 * operator cancels, retries and forgets. Each step is one commit or one read. Lost workers are in
 * `held-call-model.ts`.
 */

/** Mistakes that the search must find. */
export const DOWN_MISTAKES = [
  "the end ignores open steps",
  "a late node frees the permit",
  "the Beat ignores running steps",
  "the release ignores a retry",
  "the retry ignores the result",
  "forget leaves the call",
] as const;

export type DownMistake = (typeof DOWN_MISTAKES)[number];

interface State {
  workflow: "active" | "waits for the permit" | "ended";
  step: "pending" | "running" | "failed" | "succeeded";
  permit: "own" | "held" | "inherited" | "free";
  call: "none" | "open" | "late" | "result" | "forgotten";
  node: "up" | "down" | "back" | "forgotten";
  /** What the Beat has found so far on its way to release the permit. */
  beat: "nothing" | "no step runs" | "no call holds";
  retries: number;
  wrong?: string;
}

export const DOWN_START: State = {
  workflow: "active",
  step: "pending",
  permit: "own",
  call: "none",
  node: "up",
  beat: "nothing",
  retries: 2,
};

export function isSettled({ workflow, permit }: State): boolean {
  return workflow === "ended" && permit === "free";
}

type Move = [name: string, when: boolean, change: Partial<State>];

export function downStepsFrom(now: State, mistake?: DownMistake): [string, State][] {
  const moves = [workflowMoves, stepMoves, beatMoves].flatMap((each) => each(now, mistake));
  return moves
    .filter(([, when]) => when)
    .map(([name, , change]) => {
      const next = { ...now, ...change };
      if (next.permit === "free" && next.node === "down")
        next.wrong = "a node is down without a permit";
      return [name, next];
    });
}

function callHolds({ call }: State, mistake?: DownMistake): boolean {
  return call === "open" || (call === "late" && mistake !== "a late node frees the permit");
}

function workflowMoves(now: State, mistake?: DownMistake): Move[] {
  const { workflow, step, permit, retries } = now;
  const isOpen = step === "pending" || step === "running";
  const isHeld =
    permit === "inherited" ||
    callHolds(now, mistake) ||
    (isOpen && mistake !== "the end ignores open steps");
  const retry: Partial<State> = {
    ...(permit === "held"
      ? { workflow: "active", permit: "inherited" }
      : { workflow: "waits for the permit" }),
    step: step === "failed" ? "pending" : step,
    beat: mistake === "the release ignores a retry" ? now.beat : "nothing",
    retries: retries - 1,
  };
  return [
    [
      "the workflow ends or is cancelled",
      workflow === "active",
      { workflow: "ended", permit: isHeld ? "held" : "free" },
    ],
    ["fault: it is retried", workflow === "ended" && retries > 0, retry],
    [
      "it takes the permit",
      workflow === "waits for the permit",
      { workflow: "active", permit: "own" },
    ],
  ];
}

function stepMoves({ workflow, step, call, node }: State, mistake?: DownMistake): Move[] {
  const runs = step === "running";
  const offers =
    call === "none" || (call === "result" && mistake === "the retry ignores the result");
  const forgotten = mistake === "forget leaves the call" ? call : "forgotten";
  return [
    ["the step is taken", step === "pending" && workflow === "active", { step: "running" }],
    [
      "the node reboots",
      runs && offers,
      { call: "open", node: "down", ...(node !== "up" && { wrong: "it reboots twice" }) },
    ],
    ["the step fails or is cancelled", runs || step === "pending", { step: "failed" }],
    ["the step takes the result", runs && call === "result", { step: "succeeded", call: "none" }],
    // As a fault, because all must be able to end without it.
    ["fault: the node returns", node === "down", { node: "back" }],
    ["the node is forgotten", node === "down", { node: "forgotten", call: forgotten }],
  ];
}

function beatMoves(now: State, mistake?: DownMistake): Move[] {
  const { step, permit, call, node, beat } = now;
  const isQuiet = step !== "running" || mistake === "the Beat ignores running steps";
  return [
    ["the reboot is late", call === "open" && node === "down", { call: "late" }],
    ["the reboot has succeeded", callHolds(now) && node === "back", { call: "result" }],
    ["the Beat reads the steps", permit === "held" && isQuiet, { beat: "no step runs" }],
    [
      "the Beat reads the calls",
      beat === "no step runs" && !callHolds(now, mistake),
      { beat: "no call holds" },
    ],
    ["the Beat frees the permit", beat === "no call holds", { permit: "free", beat: "nothing" }],
  ];
}
