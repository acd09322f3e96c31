/**
 * The protocol by which a node holds a task (`src/task/nodes/acceptances.ts`), as a model that is
 * small enough to check state by state.
 *
 * There are two tasks under a limit of one, two workers, one agent with two lives, and a cancel.
 * Each step is one commit, one read or one message. A commit that waits for a store that is away is
 * a step that comes late, so the search covers that. A worker may lose its session and run on.
 */

/** Mistakes that the search must find. */
export const MISTAKES = [
  "acceptance ignores the fence",
  "acceptance ignores the worker's session",
  "acceptance ignores the cancel",
  "acceptance overwrites a record",
  "give-back ignores the record",
  "rescue ignores the record",
  "permits go with the task",
  "the agent stores no result",
] as const;

export type Mistake = (typeof MISTAKES)[number];

interface Task {
  state: "pending" | "running" | "ended";
  worker: One;
  fence: number;
  cancel: boolean;
  /** `held/{agent}/{id}` */
  record: { life: number; is: "open" | "result" | "lost" } | null;
  /** The agent's side: a call that is offered, runs, or has a result. */
  call: { fence: number; worker: One; is: "offered" | "running" | "done" } | null;
  begun: number;
}

interface Attempt {
  task: One;
  fence: number;
  is: "taken" | "calling" | "following" | "freeing";
}

interface Worker {
  alive: boolean;
  attempt: Attempt | null;
}

/** The number of a task or a worker. */
type One = 0 | 1;
const BOTH = [0, 1] as const;

export interface State {
  tasks: [Task, Task];
  permit: { task: One; worker: One } | null;
  workers: [Worker, Worker];
  /** The tasks that had no record when a rescuer listed them, after their worker was gone. */
  listed: { worker: One; bare: One[] } | null;
  agent: { life: number; up: boolean };
  faults: number;
  cancels: number;
  /** What went wrong on the way here. */
  wrong?: string;
}

export function start(faults: number): State {
  const task = (): Task => ({
    ...{ state: "pending", worker: 0, fence: 0, cancel: false },
    ...{ record: null, call: null, begun: 0 },
  });
  const worker = () => ({ alive: true, attempt: null });
  return {
    ...{ tasks: [task(), task()], permit: null, workers: [worker(), worker()], listed: null },
    ...{ agent: { life: 1, up: true }, faults, cancels: 1 },
  };
}

/** Every task has ended, and the limit is free. */
export function isDone({ tasks, permit }: State): boolean {
  return permit === null && tasks.every(({ state }) => state === "ended");
}

type Step = (name: string, when: unknown, change: (next: State) => void) => void;

/** The steps that are possible in a state. Both tasks have `atMostOnce`. */
export function stepsFrom(now: State, mistake?: Mistake): [name: string, next: State][] {
  const steps: [string, State][] = [];
  const step: Step = (name, when, change) => {
    if (!when) return;
    const next: State = JSON.parse(JSON.stringify(now));
    change(next);
    steps.push([name, renumbered(next)]);
  };
  for (const w of BOTH) {
    workerSteps(now, w, step, mistake);
    rescueSteps(now, w, step, mistake);
  }
  for (const t of BOTH) {
    agentSteps(now, t, step, mistake);
    beatSteps(now, t, step);
  }
  faultSteps(now, step);
  return steps;
}

function workerSteps(now: State, w: One, step: Step, mistake?: Mistake): void {
  const { alive, attempt } = now.workers[w];
  if (!attempt) {
    for (const t of BOTH) {
      const task = now.tasks[t];
      const adopts = task.state === "running" && !now.workers[task.worker].alive && holds(task);
      step(`${w} takes ${t}`, alive && task.state === "pending" && !now.permit, (s) =>
        take(s, w, t),
      );
      step(`${w} adopts ${t}`, alive && adopts, (s) => take(s, w, t));
    }
    return;
  }
  const { task: t, fence, is } = attempt;
  const task = now.tasks[t];
  const { record, call } = task;
  const isMine = task.state === "running" && task.fence === fence;
  const go = (s: State, to: Attempt["is"] | null) => {
    s.workers[w].attempt = to && { task: t, fence: s.workers[w].attempt?.fence ?? 0, is: to };
  };
  if (is === "freeing") {
    step(`${w} frees the permit of ${t}`, record?.is !== "open", (s) => {
      if (s.permit?.task === t && s.permit.worker === w) s.permit = null;
      go(s, null);
    });
    return;
  }
  step(`${w} finds that it has lost ${t}`, !isMine, (s) =>
    go(s, task.state === "ended" ? "freeing" : null),
  );
  step(`${w} reads the record of ${t}`, is === "taken" && record, (s) => go(s, "following"));
  // A fresh task is offered without a look at its record.
  step(`${w} offers ${t}`, is === "taken" && now.agent.up && !call, (s) => {
    s.tasks[t].call = { fence, worker: w, is: "offered" };
    go(s, "calling");
  });
  if (!isMine) return;
  step(`${w} gives ${t} back`, is !== "following", (s) => {
    if (record && mistake !== "give-back ignores the record") return go(s, "following");
    Object.assign(s.tasks[t], { state: task.cancel ? "ended" : "pending", record: null });
    s.permit = null;
    go(s, null);
  });
  const hasResult = record?.is === "result" || (call?.is === "done" && is !== "taken");
  step(`${w} ends ${t}`, hasResult || (is === "following" && record?.is === "lost"), (s) => {
    Object.assign(s.tasks[t], { state: "ended", record: hasResult ? null : record });
    if (s.permit?.task === t) s.permit = null;
    go(s, null);
  });
  step(`${w} judges ${t}`, is === "following" && isGone(now, task), (s) => lose(s, t));
}

function take(s: State, w: One, t: One): void {
  const wasRunning = s.tasks[t].state === "running";
  Object.assign(s.tasks[t], { state: "running", worker: w, fence: NEWEST });
  s.permit = { task: t, worker: w };
  s.workers[w].attempt = { task: t, fence: NEWEST, is: wasRunning ? "following" : "taken" };
}

function agentSteps(now: State, t: One, step: Step, mistake?: Mistake): void {
  const task = now.tasks[t];
  const { call, record } = task;
  if (!call) return;
  step(`the agent answers the offer of ${t}`, call.is === "offered", (s) => {
    const guards = {
      "acceptance ignores the fence": task.state === "running" && task.fence === call.fence,
      "acceptance ignores the worker's session": now.workers[call.worker].alive,
      "acceptance ignores the cancel": !task.cancel,
      "acceptance overwrites a record": !record,
    };
    const its = s.tasks[t];
    its.call = null;
    if (!Object.entries(guards).every(([name, holds]) => holds || name === mistake)) return;
    Object.assign(its, { record: { life: now.agent.life, is: "open" }, begun: task.begun + 1 });
    its.call = { ...call, is: "running" };
    if (task.cancel || task.state === "ended") s.wrong = "a method began after its cancel";
    if (task.begun > 0) s.wrong = "a method began twice";
    if (now.tasks[t === 0 ? 1 : 0].call?.is === "running")
      s.wrong = "two methods run under a limit of one";
  });
  step(`the method of ${t} returns`, call.is === "running", (s) => {
    s.tasks[t].call = { ...call, is: "done" };
  });
  step(`the agent stores the result of ${t}`, call.is === "done", (s) => {
    s.tasks[t].call = null;
    if (!record || mistake === "the agent stores no result") return;
    s.tasks[t].record = { ...record, is: "result" };
  });
}

function rescueSteps(now: State, w: One, step: Step, mistake?: Mistake): void {
  if (now.workers[w].alive) return;
  const ignores = mistake === "rescue ignores the record";
  step(`a rescuer lists the records after the end of ${w}`, !now.listed, (s) => {
    s.listed = { worker: w, bare: BOTH.filter((t) => ignores || !holds(now.tasks[t])) };
  });
  step(`a rescuer puts back the tasks of ${w}`, now.listed?.worker === w, (s) => {
    s.listed = null;
    for (const t of now.listed?.bare ?? []) {
      const task = s.tasks[t];
      if (task.state !== "running" || task.worker !== w) continue;
      task.state = task.cancel ? "ended" : "pending";
      if (ignores) task.record = null;
      s.permit = null;
    }
  });
  const left = now.permit?.worker === w ? now.tasks[now.permit.task] : undefined;
  const isOver = left?.record?.is !== "open" || mistake === "permits go with the task";
  step(`a rescuer frees the permit of ${w}`, left?.state === "ended" && isOver, (s) => {
    s.permit = null;
  });
}

function beatSteps(now: State, t: One, step: Step): void {
  const task = now.tasks[t];
  step(`the Beat judges ${t}`, isGone(now, task), (s) => lose(s, t));
  step(`the Beat ends ${t} by force`, task.state === "running" && task.cancel, (s) => {
    s.tasks[t].state = "ended";
  });
  step(`fault: ${t} is cancelled`, now.cancels > 0 && task.state !== "ended", (s) => {
    s.cancels -= 1;
    Object.assign(s.tasks[t], task.state === "running" ? { cancel: true } : { state: "ended" });
  });
}

function faultSteps(now: State, step: Step): void {
  const fault: Step = (name, when, change) =>
    step(`fault: ${name}`, when && now.faults > 0, (s) => {
      s.faults -= 1;
      change(s);
    });
  for (const w of BOTH) {
    const { alive, attempt } = now.workers[w];
    fault(`${w} loses its session`, alive, (s) => {
      s.workers[w].alive = false;
    });
    step(`the process of ${w} ends`, !alive && attempt, (s) => {
      s.workers[w].attempt = null;
    });
    // Ids are never used again, so nothing may name the old one.
    const isNamed =
      now.permit?.worker === w ||
      now.listed?.worker === w ||
      now.tasks.some(
        (task) => (task.state === "running" && task.worker === w) || task.call?.worker === w,
      );
    step(`a new worker replaces ${w}`, !alive && !attempt && !isNamed, (s) => {
      s.workers[w].alive = true;
    });
  }
  fault("the agent dies", now.agent.up && now.agent.life === 1, (s) => {
    s.agent.up = false;
    for (const task of s.tasks) task.call = null;
  });
  step("the agent is back", !now.agent.up, (s) => {
    s.agent = { life: 2, up: true };
  });
}

function holds({ record }: Task): boolean {
  return record !== null && record.is !== "lost";
}

function isGone({ agent }: State, { record }: Task): boolean {
  return record?.is === "open" && (!agent.up || agent.life !== record.life);
}

function lose(s: State, t: One): void {
  s.tasks[t].record = { life: 0, is: "lost" };
}

/** The fence of a take, until {@link renumbered} has seen it. */
const NEWEST = 9;

/** Only the equality of fences matters: the current one of each task is 1, all others are 0. */
function renumbered(s: State): State {
  for (const [t, task] of s.tasks.entries()) {
    const attempts = s.workers.flatMap(({ attempt }) => (attempt?.task === t ? [attempt] : []));
    const current = task.state === "running" ? task.fence : -1;
    for (const each of [task, ...attempts, ...(task.call ? [task.call] : [])]) {
      each.fence = each.fence === current ? 1 : 0;
    }
    if (task.state !== "running") task.worker = 0;
  }
  return s;
}
