/** Plays a program on the model. */

import { Agenda, type Gap } from "./agenda.ts";
import type { Ctx, Ending, Try } from "./api.ts";
import type { Token } from "./interpret.ts";
import {
  type ChildInput,
  describe,
  type Host,
  type Line,
  REPEATED,
  runFlow,
  runJob,
} from "./interpret.ts";
import { Workflow } from "./model.ts";
import { Again, type Handler, Snooze, type Task } from "./model-work.ts";
import type { Program } from "./program.ts";
import type { Entry, Key } from "./record.ts";
import { promiseAll, promiseAny, promiseRace, Simulation } from "./simulation.ts";

/** What happens to a workflow from outside, beside its signals. */
export interface Fate {
  readonly cancelAt?: number;
  readonly totalTimeout?: number;
  /** No worker for workflows in this time. Other tasks keep theirs. */
  readonly downtime?: { readonly from: number; readonly until: number };
  /** A manual retry, as soon as this time has come and the workflow has failed or is cancelled. */
  readonly retryAt?: number;
  /** The step from which it is retried. Then it may also have succeeded. */
  readonly from?: string;
  /** It is retried with another input, unless an undo has failed. It may have succeeded, too. */
  readonly input?: string;
  /** The `since` nodes are new: only the worker after the downtime has them. */
  readonly deploys?: true;
  /** During the downtime, a worker has code that throws in place of these steps. */
  readonly breaksAt?: readonly string[];
}

export interface Prediction {
  readonly lines: readonly Line[];
  /** What the engine has done, or left undone, against the rules. */
  readonly violations: readonly string[];
  /** Why and from when on the model cannot say what must happen. */
  readonly unjudged: Agenda["unjudged"];
  readonly state: Ending["state"] | "waiting";
  /** When the last thing happens. */
  readonly lastAt: number;
  /** The steps from which the workflow can be retried. */
  readonly retryPoints: readonly string[];
  /** For each workflow that the downtime interrupts: the steps at which an error pauses it. */
  readonly pausePoints: readonly (readonly string[])[];
}

export function outcomeText(ending: Ending): string {
  if (ending.state === "cancelled") return ending.state;
  return `${ending.state}: ${"value" in ending ? ending.value : describe(ending.error)}`;
}

/** Tasks of the model. A canvas is a workflow that runs its parts. */
function tasksOf(host: () => Host): Host["tasks"] {
  const [job, other] = [0, 1].map((skip) => ({
    work: (input: unknown, one: Try) => runJob(host(), input as Token, one, skip),
    label: (input: unknown) => (input as Token).works[skip]?.id as string,
  })) as [Task, Task];
  const flow = (run: (input: unknown, ctx: Ctx<Task>) => unknown): Task => ({ flow: run });
  // The steps have the names that the engine gives them.
  const both = (input: unknown, ctx: Ctx<Task>, prefix = "") =>
    ctx.all([
      ctx.run(job, input, { as: `${prefix}left.job` }),
      ctx.run(other, input, { as: `${prefix}right.other` }),
    ]);
  const first = (input: unknown, ctx: Ctx<Task>) => ctx.run(job, input, { as: "1.job" });
  return {
    job,
    child: flow((input, ctx) => runFlow(host(), input as ChildInput, ctx)),
    chain: flow((input, ctx) => ctx.run(job, first(input, ctx), { as: "2.job" })),
    group: flow(both),
    chord: flow((input, ctx) => both(first(input, ctx), ctx, "2.")),
  };
}

/** The input of the workflow. */
export function inputOf({ body, laps }: Program, text = "input"): ChildInput {
  return { body, text, ...(laps && { laps }) };
}

/** Sends the signals of a program. Who has asked notes the answer, or that none came in time. */
function sendAll(agenda: Agenda, root: Workflow, { signals }: Program, host: Host): void {
  for (const { at, name, value, id, ask } of signals) {
    agenda.expect(`send ${value}`, { ms: at, isExact: true, maySkip: true }, () => {
      const answer = root.signal(name, value, id, ask !== undefined);
      if (ask === undefined) return;
      let isOver = false;
      const expect = (text: string, ms = 0) => {
        const timing = { ms, needsWorker: ms === 0, unless: () => isOver };
        agenda.expect(`answer ${value} ${text}`, timing, () => {
          if (!isOver) host.note(value, "answer", text);
          isOver = true;
        });
      };
      expect("timeout", ask);
      void answer.then(expect);
    });
  }
}

/** One play of a program. */
class Play {
  readonly lines: Line[] = [];
  readonly sim: Simulation;
  readonly root: Workflow;
  readonly host: Host;
  pausePoints: string[][] = [];
  readonly #program: Program;
  readonly #fate: Fate;
  #round = 0;
  #isDeployed: boolean;

  constructor(program: Program, fate: Fate, agenda: Agenda) {
    [this.#program, this.#fate, this.#isDeployed] = [program, fate, !fate.deploys];
    this.sim = new Simulation(agenda);
    this.root = new Workflow(this.sim);
    this.host = {
      tasks: tasksOf(() => this.host),
      timed: program.timed,
      memory: new Map(),
      owners: program.notesIds && new Map(),
      isDeployed: () => this.#isDeployed,
      again: (input) => new Again(input),
      round: () => this.#round,
      now: () => agenda.now,
      dateAt: (ms) => new Date(ms),
      snooze: (ms) => new Snooze(ms),
      promiseRace,
      promiseAll,
      promiseAny,
      note: (id, what, detail, at = agenda.now) => this.#note({ id, what, detail, at }),
      wait: (id, ms, signal, heeds) =>
        new Promise((resolve, reject) => {
          // The engine is not watched until work has ended that nothing waits for.
          const timing = { ms, isExact: true, maySkip: true, owner: signal };
          const callOff = agenda.expect(`end ${id}`, timing, () => {
            signal?.removeEventListener("abort", stop);
            resolve();
          });
          const stop = () => {
            callOff();
            agenda.expect(`end ${id}`, { ...timing, ms: 0 }, reject);
          };
          if (heeds && ms > 0) signal?.addEventListener("abort", stop);
        }),
    };
  }

  start({ from, input }: Fate = {}): void {
    const onEnd = (ending: Ending) => {
      this.host.note("workflow", "outcome", outcomeText(ending));
      if (this.#round === 0 && isRetried(this.#fate, ending)) this.#retry();
    };
    const handler: Handler = (input, ctx) => runFlow(this.host, input as ChildInput, ctx);
    this.root.start(handler, inputOf(this.#program, input), onEnd, from);
  }

  loseWorker(): void {
    for (const workflow of this.sim.workflows) workflow.loseWorker();
    this.sim.agenda.dropMortal();
  }

  /** A downtime begins. The steps at which a bad deploy throws were chosen for another order. */
  stop(): void {
    const { breaksAt } = this.#fate;
    const all = this.sim.workflows.filter(({ ending }) => !ending).map((each) => each.pausePoints);
    this.pausePoints = all;
    if (!breaksAt) return;
    const allPause = all.every((points) => points.some((name) => breaksAt.includes(name)));
    if (!allPause || !breaksAt.every((name) => all.flat().includes(name)))
      this.sim.agenda.giveUp("a bad deploy throws at a step that this order has not reached");
  }

  deploy(): void {
    this.#isDeployed = true;
    for (const workflow of this.sim.workflows) workflow.deploy();
  }

  #retry(): void {
    const { agenda } = this.sim;
    const { retryAt = 0, from } = this.#fate;
    const ms = Math.max(0, retryAt - agenda.now);
    if (from !== undefined && !this.root.retryPoints.includes(from)) {
      const reason = "the step to retry from has not ended in this order";
      return void agenda.after(ms, () => agenda.giveUp(reason));
    }
    agenda.expect("retry ", { ms }, () => {
      this.#round = 1;
      this.start(this.#fate);
    });
  }

  #note(line: Omit<Line, "round">): void {
    const { id, what, detail, at } = line;
    // A step that a deploy has added moves `ctx.now()` for the code after it.
    const mayMove = this.#fate.deploys && what === "saw";
    const isSame = (other: Line) =>
      other.id === id &&
      other.what === what &&
      other.detail === detail &&
      (!mayMove || other.at === at);
    if (REPEATED.includes(what) && this.lines.some(isSame)) return;
    const { delay } = this.sim.agenda;
    const slack = what === "finally" || what === "outcome" ? delay : 0;
    this.lines.push({ ...line, seenAt: this.sim.agenda.now, round: this.#round, slack });
  }
}

/** Whether a workflow that has ended so gets its manual retry. */
export function isRetried(
  { retryAt, from, input }: Fate,
  { state }: Pick<Ending, "state">,
): boolean {
  return retryAt !== undefined && (state !== "succeeded" || (from ?? input) !== undefined);
}

/** What an engine has done with a program. */
export interface Course {
  readonly record: readonly Entry[];
  /** From the stop of a worker until it had left, or the moment of its crash. */
  readonly gap?: Gap | undefined;
  /** Rule 19: why and when it has refused a repeated name. */
  readonly refusal?: Agenda["unjudged"];
}

/** Follows the course of an engine. Without one, everything happens as early as it can. */
export async function playModel(
  program: Program,
  fate: Fate = {},
  course?: Course,
): Promise<Prediction> {
  const { cancelAt, totalTimeout, downtime, deploys } = fate;
  const agenda = new Agenda(course?.record, downtime ?? course?.gap);
  const play = new Play(program, fate, agenda);
  const { root, lines } = play;
  const at = (ms: number | undefined, key: Key, action: () => void) =>
    ms !== undefined && agenda.expect(key, { ms, isExact: true, maySkip: true }, action);
  const { refusal } = course ?? {};
  if (refusal) agenda.after(refusal.at, () => agenda.giveUp(refusal.reason));
  play.start();
  sendAll(agenda, root, program, play.host);
  const atCancel = (wanted: Key) =>
    course?.record.some(({ key, at }) => key === wanted && at === cancelAt);
  // It may come between an end and its retry, and then does nothing.
  if (atCancel("cancel ") || !atCancel("retry ")) at(cancelAt, "cancel ", () => root.cancel());
  if (totalTimeout !== undefined) root.expireAt(totalTimeout);
  const lost = course?.record.find(({ key }) => key === "worker lost");
  at(downtime?.from, "worker down", () => play.stop());
  at(course ? lost?.at : downtime?.from, "worker lost", () => play.loseWorker());
  if (deploys) at(downtime?.until, "worker up", () => play.deploy());
  await play.sim.run();
  const lastAt = Math.max(0, ...lines.map(({ at }) => at));
  return {
    lines,
    violations: agenda.violations,
    unjudged: agenda.unjudged,
    state: root.ending?.state ?? "waiting",
    lastAt: root.ending && !course ? lastAt : Math.max(lastAt, agenda.now),
    retryPoints: root.retryPoints,
    pausePoints: play.pausePoints,
  };
}
