/**
 * The protocol of permits as a small machine, of which every state can be visited.
 *
 * Tasks wait in line. A worker looks which permits are free, which may be long ago when its take
 * arrives, and may arrive twice. Each task needs one permit to run, and one for its start. Workers
 * die, handlers outlive their attempts, tasks are cancelled, time passes. A guard on a key that is
 * there fails for good once that is written; one on an absent key may hold again later.
 *
 * A worker may keep the permit of a task that has ended, and lend it to the next one without a word
 * to anybody.
 */

/** A mistake that was made on purpose, to see that it is found. */
export type Mistake =
  /** A take does not look whether its permits are free. */
  | "unguarded"
  /** Takes that were refused may still arrive. */
  | "not-void"
  /** Nobody looks whether one arrived before it was made void. */
  | "not-looked"
  /** An attempt that took too long gives its permit back while the handler runs. */
  | "freed-early"
  /** Nobody gives back what a handler had that outlived its attempt. */
  | "left-behind"
  /** A permit is lent again while the handler of an attempt runs that took too long. */
  | "lent-early";

/** What is tried. */
export interface Setup {
  readonly tasks: number;
  readonly running: number;
  readonly starts: number;
  readonly crashes: number;
  readonly copies: number;
  /** Workers keep permits. */
  readonly lends?: boolean;
  readonly mistake?: Mistake;
}

type Stage = "line" | "runs" | "done";
/** What of a task's attempt goes on in a worker. */
type Work = "none" | "looked" | "voids" | "runs" | "outlives";

interface Take {
  readonly task: number;
  readonly run: number;
  readonly start: number;
  /** Its worker has the permit to run already. */
  readonly lent: boolean;
  /** Line entry, settings and earlier refusals are as they were. */
  readonly valid: boolean;
}

interface State {
  readonly stages: readonly Stage[];
  readonly works: readonly Work[];
  readonly takes: readonly (Take | null)[];
  /** Takes whose copies may still arrive. */
  readonly copies: readonly Take[];
  /** Which task has which permit, or {@link NOBODY}, or {@link SPARE}. */
  readonly run: readonly number[];
  readonly start: readonly number[];
  readonly crashes: number;
  readonly sent: number;
}

/** What was found: how many states there are, and the first that must not be. */
export interface Visit {
  readonly states: number;
  readonly wrong: string | undefined;
}

const NOBODY = -1;
/** A worker has it, and no task needs it. */
const SPARE = -2;

const with_ = <T>(list: readonly T[], at: number, value: T): T[] =>
  list.map((each, index) => (index === at ? value : each));

/** Visits every state that can be reached. */
export function visitAll(setup: Setup): Visit {
  const first: State = {
    stages: Array.from({ length: setup.tasks }, () => "line"),
    works: Array.from({ length: setup.tasks }, () => "none"),
    takes: Array.from({ length: setup.tasks }, () => null),
    copies: [],
    run: Array.from({ length: setup.running }, () => -1),
    start: Array.from({ length: setup.starts }, () => -1),
    crashes: setup.crashes,
    sent: setup.copies,
  };
  const states = [first];
  const known = new Map([[JSON.stringify(first), 0]]);
  const before: number[][] = [[]];
  const ended: number[] = [];
  for (let at = 0; at < states.length; at += 1) {
    const state = states[at] as State;
    const wrong = wrongIn(state, setup);
    if (wrong) return { states: states.length, wrong };
    if (state.stages.every((stage) => stage === "done") && state.run.every((by) => by === NOBODY)) {
      ended.push(at);
    }
    for (const next of nextOf(state, setup)) {
      const key = JSON.stringify(next);
      let found = known.get(key);
      if (found === undefined) {
        found = states.length;
        known.set(key, found);
        states.push(next);
        before.push([]);
      }
      before[found]?.push(at);
    }
  }
  // From each state all tasks can end, with no permit left.
  const ends = new Set(ended);
  for (const at of ends) for (const each of before[at] ?? []) ends.add(each);
  const stuck = states.findIndex((_, at) => !ends.has(at));
  const wrong = stuck < 0 ? undefined : `stuck: ${JSON.stringify(states[stuck])}`;
  return { states: states.length, wrong };
}

function wrongIn({ stages, works, takes }: State, { running }: Setup): string | undefined {
  const run = works.filter((work) => work === "runs" || work === "outlives").length;
  if (run > running) return `${run} at once`;
  const lost = stages.findIndex((stage, task) => {
    return stage === "runs" && works[task] === "none" && !takes[task];
  });
  return lost < 0 ? undefined : `task ${lost} was taken and nobody knows`;
}

function* nextOf(state: State, setup: Setup): Generator<State, void> {
  const { stages, works, takes, start, crashes } = state;
  // Time passes, and a start counts no more.
  for (const [at, by] of start.entries()) {
    if (by >= 0) yield { ...state, start: with_(start, at, -1) };
  }
  // A worker gives back what it does not need, or dies, and its rescuer does.
  for (const [at, by] of state.run.entries()) {
    if (by === SPARE) yield { ...state, run: with_(state.run, at, NOBODY) };
  }
  for (const [at, copy] of state.copies.entries()) {
    const left = { ...state, copies: state.copies.filter((_, index) => index !== at) };
    yield left;
    if (holds(state, copy, setup)) yield applied(left, copy);
  }
  for (const task of stages.keys()) {
    const work = works[task] as Work;
    const set = (next: Work) => ({ ...state, works: with_(works, task, next) });
    const take = takes[task];
    if (stages[task] === "line" && work === "none") {
      yield ended(state, task, "done");
      yield* looks(state, task);
    }
    if (work === "looked" && take) {
      const answered = { ...state, takes: with_(takes, task, null) };
      const sent =
        state.sent > 0
          ? [answered, { ...answered, copies: [...state.copies, take], sent: state.sent - 1 }]
          : [answered];
      for (const each of sent) {
        if (holds(state, take, setup)) {
          const taken = applied(each, take);
          yield { ...taken, works: with_(taken.works, task, "runs") };
        } else yield { ...each, works: with_(works, task, "voids") };
      }
    }
    if (work === "voids") {
      // What was refused may have arrived after all, before it was void.
      const isOurs = stages[task] === "runs" && setup.mistake !== "not-looked";
      const next = isOurs ? "runs" : "none";
      const left = isOurs ? state : freed(state, task, SPARE);
      yield { ...voided(left, setup), works: with_(works, task, next) };
    }
    if (work === "runs") {
      // It ends, or waits for another attempt, and gives its permit back with that.
      for (const stage of ["done", "line"] as const) {
        const after = { ...ended(state, task, stage), works: with_(works, task, "none") };
        yield freed(after, task);
        if (setup.lends) yield freed(after, task, SPARE);
      }
      // It takes too long: the attempt is over, the handler is not.
      const over = ended(set("outlives"), task, "done");
      yield setup.mistake === "freed-early" ? freed(over, task) : over;
      if (setup.mistake === "lent-early") yield freed(over, task, SPARE);
    }
    if (work === "outlives") {
      const gone = set("none");
      yield setup.mistake === "left-behind" ? gone : freed(gone, task);
      if (setup.lends) yield freed(gone, task, SPARE);
    }
    if (crashes > 0 && work !== "none") {
      // Its worker dies, and somebody rescues what it had.
      const dead = { ...set("none"), takes: with_(takes, task, null), crashes: crashes - 1 };
      const stage = stages[task] === "runs" ? "line" : (stages[task] as Stage);
      const alone = { ...dead, copies: state.copies.filter((copy) => copy.task !== task) };
      yield freed(ended(alone, task, stage), task);
    }
  }
}

/** A worker sees which permits are free, and sends a take for them. */
function* looks(state: State, task: number): Generator<State, void> {
  const { works, takes, run, start } = state;
  for (const [at, by] of run.entries()) {
    for (const [from, of] of start.entries()) {
      if (by >= 0 || of >= 0) continue;
      const lent = by === SPARE;
      const take = { task, run: at, start: from, lent, valid: true };
      const looked = { works: with_(works, task, "looked"), takes: with_(takes, task, take) };
      yield { ...state, ...looked, run: lent ? with_(run, at, task) : run };
    }
  }
}

function holds({ run, start, stages }: State, take: Take, { mistake }: Setup): boolean {
  const mayRun = take.lent || run[take.run] === NOBODY;
  const free = mayRun && (start[take.start] as number) < 0;
  return take.valid && stages[take.task] === "line" && (free || mistake === "unguarded");
}

function applied(state: State, { task, run, start }: Take): State {
  const next = ended(state, task, "runs");
  return { ...next, run: with_(state.run, run, task), start: with_(state.start, start, task) };
}

/** Writes the state of a task: whatever was held to it never holds again. */
function ended(state: State, task: number, stage: Stage): State {
  const past = (take: Take) => (take.task === task ? { ...take, valid: false } : take);
  return {
    ...state,
    stages: with_(state.stages, task, stage),
    takes: state.takes.map((take) => take && past(take)),
    copies: state.copies.map(past),
  };
}

function voided(state: State, { mistake }: Setup): State {
  if (mistake === "not-void") return state;
  return { ...state, copies: state.copies.map((take) => ({ ...take, valid: false })) };
}

function freed(state: State, task: number, to = NOBODY): State {
  return { ...state, run: state.run.map((by) => (by === task ? to : by)) };
}
