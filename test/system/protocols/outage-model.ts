/**
 * The protocol by which a task with `atMostOnce` survives an outage (`src/worker/reclaim.ts`).
 *
 * One worker runs a workflow that has begun and holds a permit. One rescuer reads and commits in
 * separate steps. The model has one assumption about time: a worker that can reach the store
 * reclaims its task within a lease. Only "an outage fails no task" depends on it.
 */

/** Mistakes, and what the search must find for each. */
export const MISTAKES = {
  "the worker aborts when it loses its lease": "a handler was aborted while it held its task",
  "the rescuer does not wait": "an outage failed the task",
  "the rescuer always waits": "a rescue was delayed without an outage",
  "the rescue is not guarded by the claim": "a reclaimed task was failed",
  "the rescuer frees all permits": "a running task has no permit",
  "the claim has no lease": "it never ends",
  "the outcome ignores the fence": "the task ended twice",
  "a refused result is dropped": "a result was lost",
  "steps ignore the lease": "a step started without a lease",
} as const;

export type Mistake = keyof typeof MISTAKES;

export interface State {
  task: "running" | "released" | "succeeded" | "failed";
  permit: boolean;
  lateResult: boolean;
  /** `worker/{worker}` and `reclaimed/{worker}` */
  keys: { worker: boolean; claim: boolean };
  handler: "running" | "aborted" | "at a step" | "returned" | "over" | "dead";
  hasResult: boolean;
  /** As far as the worker knows. */
  hasLease: boolean;
  network: "up" | "outage" | "worker cut off";
  rescuer: { waits: boolean; hasDecided: boolean };
  had: { outage: boolean; otherFault: boolean };
  faults: number;
  wrong?: string | undefined;
}

export function start(faults: number): State {
  return {
    ...{ task: "running", permit: true, lateResult: false, keys: { worker: true, claim: false } },
    ...{ handler: "running", hasResult: false, hasLease: true, network: "up", faults },
    rescuer: { waits: false, hasDecided: false },
    had: { outage: false, otherFault: false },
  };
}

/** The attempt is over, and has left nothing behind. */
export function isDone(state: State): boolean {
  return state.task !== "running" && !state.permit && !state.keys.claim && !isAttended(state);
}

type Step = (name: string, when: boolean, change: (next: State) => void) => void;

/** The steps that are possible in a state. */
export function stepsFrom(now: State, mistake?: Mistake): [name: string, next: State][] {
  const steps: [string, State][] = [];
  const step: Step = (name, when, change) => {
    if (!when) return;
    const next = structuredClone(now);
    change(next);
    next.wrong ??= brokenRule(now, next);
    steps.push([name, next]);
  };
  for (const add of [handlerSteps, leaseSteps, rescuerSteps, faultSteps]) add(now, step, mistake);
  return steps;
}

function brokenRule(before: State, now: State): string | undefined {
  const { task, handler, had } = now;
  const fails = before.task === "running" && task === "failed";
  const isKept = task === "succeeded" || now.lateResult;
  const rules = {
    "an outage failed the task": fails && !had.otherFault,
    "a reclaimed task was failed": fails && now.keys.claim,
    "a handler was aborted while it held its task": handler === "aborted" && task === "running",
    "a rescue was delayed without an outage": now.rescuer.waits && !had.outage,
    "a running task has no permit": task === "running" && !now.permit,
    "the task ended twice": before.task !== "running" && task !== before.task,
    "a result was lost": handler === "over" && now.hasResult && !isKept,
  };
  return Object.entries(rules).find(([, isBroken]) => isBroken)?.[0];
}

function isAttended({ handler }: State): boolean {
  return handler !== "over" && handler !== "dead";
}

function handlerSteps(now: State, step: Step, mistake?: Mistake): void {
  const { handler, task, hasLease } = now;
  const isUp = now.network === "up";
  step("the handler returns", handler === "running" || handler === "aborted", (s) => {
    Object.assign(s, { handler: "returned", hasResult: true });
  });
  step("the handler requests a step", handler === "running", (s) => {
    s.handler = "at a step";
  });
  const mayStart = hasLease || mistake === "steps ignore the lease";
  step("the step starts", handler === "at a step" && mayStart, (s) => {
    s.handler = "running";
    if (!hasLease) s.wrong = "a step started without a lease";
  });
  step("the worker releases the workflow", handler === "at a step" && !hasLease && isUp, (s) => {
    s.handler = "over";
    if (task === "running") Object.assign(s, { task: "released", permit: false });
  });
  step("the worker finds the failure", handler === "running" && task === "failed" && isUp, (s) => {
    s.handler = "aborted";
  });
  step("the worker records the result", handler === "returned" && isUp, (s) => {
    s.handler = "over";
    const holds = task === "running" || mistake === "the outcome ignores the fence";
    if (holds) Object.assign(s, { task: "succeeded", permit: false });
    else s.lateResult = mistake !== "a refused result is dropped";
  });
}

function leaseSteps(now: State, step: Step, mistake?: Mistake): void {
  const { keys, handler, hasLease } = now;
  const renews = now.network === "up" && handler !== "dead";
  step("the worker gives up its lease", hasLease && !(renews && keys.worker), (s) => {
    s.hasLease = false;
    const aborts = mistake === "the worker aborts when it loses its lease";
    if (aborts && handler === "running") s.handler = "aborted";
  });
  step("the worker's key expires", keys.worker && !(renews && hasLease), (s) => {
    s.keys.worker = false;
  });
  step("the worker reclaims", renews && !hasLease && isAttended(now), (s) => {
    s.keys.claim = true;
  });
  const expires = !renews && mistake !== "the claim has no lease";
  step("the claim ends", keys.claim && (expires || handler === "over"), (s) => {
    s.keys.claim = false;
  });
}

function rescuerSteps(now: State, step: Step, mistake?: Mistake): void {
  const { keys, rescuer, task, network } = now;
  if (network === "outage") return;
  const isRegistered = keys.claim || (keys.worker && now.hasLease);
  const willReclaim = network === "up" && isAttended(now) && !isRegistered;
  step("a lease has passed since the outage", rescuer.waits && !willReclaim, (s) => {
    s.rescuer.waits = false;
  });
  if (keys.worker) return;
  step("the rescuer reads", task === "running" && !keys.claim && !rescuer.waits, (s) => {
    s.rescuer[mistake === "the rescuer always waits" ? "waits" : "hasDecided"] = true;
  });
  step("the rescuer commits", rescuer.hasDecided, (s) => {
    s.rescuer.hasDecided = false;
    const holds = !keys.claim || mistake === "the rescue is not guarded by the claim";
    if (holds && task === "running") s.task = "failed";
  });
  const isFree = task !== "running" || mistake === "the rescuer frees all permits";
  step("the rescuer frees the permit", isFree, (s) => {
    s.permit = false;
  });
}

function faultSteps(now: State, step: Step, mistake?: Mistake): void {
  const fault: Step = (name, when, change) =>
    step(`fault: ${name}`, when && now.faults > 0, (s) => {
      s.faults -= 1;
      change(s);
    });
  fault("the store goes down", now.network !== "outage", (s) => {
    s.network = "outage";
    s.had.outage = true;
    s.rescuer.waits = mistake !== "the rescuer does not wait";
  });
  fault("the worker is cut off", now.network === "up", (s) => {
    s.network = "worker cut off";
    s.had.otherFault = true;
  });
  fault("the worker dies", isAttended(now), (s) => {
    s.handler = "dead";
    s.had.otherFault = true;
  });
  step("the store can be reached again", now.network !== "up", (s) => {
    s.network = "up";
  });
}
