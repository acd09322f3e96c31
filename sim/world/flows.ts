/**
 * Tasks with steps: random programs whose handlers wait for several things at once, and whose next
 * steps depend on which was first.
 */
import type { Clock } from "../../src/base/time/clock.ts";
import type { TaskContext } from "../../src/task/define/context.ts";
import { defineSignal } from "../../src/task/define/signal.ts";
import { type BaseTask, defineTask } from "../../src/task/define/task.ts";
import type { Chance } from "../engine/chance.ts";
import { type Around, type Input, MOVES, type Move } from "./handlers.ts";

/**
 * Steps that are requested together, and for how many of them the handler waits. It gets the first
 * one by `Promise.race` ("first"), or by `ctx.race` with a list ("race") or names ("branches").
 */
export interface Stage {
  readonly waits: "all" | "together" | "first" | "race" | "branches";
  readonly parts: readonly Part[];
}

/**
 * A step. It may be requested late, after the handler has waited for something that is not a step.
 */
export type Part = PartKind & { readonly lateMs?: number };

type PartKind =
  | { readonly kind: "function"; readonly moves: readonly Move[]; readonly undoIfUnsure?: boolean }
  | {
      readonly kind: "task";
      readonly moves: readonly Move[];
      /** Default: the handler's queue. */
      readonly queue?: string;
    }
  | { readonly kind: "many"; readonly count: number; readonly moves: readonly Move[] }
  /** Tasks that get the result of the one before; "fork": two of them in parallel. */
  | { readonly kind: "chain" | "fork"; readonly moves: readonly Move[] }
  /** With a `date`, in wall time, it ends then instead of after `ms`. */
  | { readonly kind: "sleep" | "signal"; readonly ms: number; readonly date?: number }
  | { readonly kind: "flow"; readonly stages: readonly Stage[] };

/** The input of the task in {@link defineFlows}. */
export interface FlowInput extends Input {
  readonly stages: readonly Stage[];
}

/** The name of the signal that users send. */
export const SIGNAL = "go";

const go = defineSignal<number>(SIGNAL);

/** What a step function may do: nothing that uses the queue itself. */
const OWN_MOVES: readonly Move[] = ["succeed", "succeed", "work", "fail", "fail for good"];

const RELAY_MOVES: readonly Move[] = [...OWN_MOVES, "succeed", "succeed", "succeed"];

/** What a program may use. */
export interface Means {
  /** Number of tasks that a single step may have, if they fit. */
  readonly crowd: number;
  /** Whether functions may have an undo. */
  readonly undos?: boolean;
  /** The kinds of steps, and the ways to wait for them. Default: all. */
  readonly kinds?: readonly PartKind["kind"][];
  readonly waits?: readonly Stage["waits"][];
}

const WAITS: readonly Stage["waits"][] = ["all", "together", "first", "race", "branches"];

const STEP_KINDS: readonly PartKind["kind"][] = [
  "task",
  "function",
  "sleep",
  "signal",
  "many",
  "chain",
  "fork",
  "flow",
];

/** Chooses a few kinds of steps and of waits, so that each is frequent in its world. */
export function fewMeans(chance: Chance): Pick<Means, "kinds" | "waits"> {
  return {
    kinds: Array.from({ length: 3 }, () => chance.pick(STEP_KINDS)),
    waits: Array.from({ length: 2 }, () => chance.pick(WAITS)),
  };
}

/** Creates a random program. */
export function planStages(chance: Chance, means: Means, depth = 0): Stage[] {
  return Array.from({ length: 1 + chance.below(3) }, () => ({
    waits: chance.pick(means.waits ?? WAITS),
    parts: [
      ...Array.from({ length: 1 + chance.below(3) }, () => planPart(chance, means, depth)),
      // A function that takes long overlaps with what the handler does besides its steps.
      ...(chance.happens(0.3) ? [planFunction(chance, means, ["dawdle"])] : []),
    ],
  }));
}

function planFunction(chance: Chance, { undos }: Means, moves: readonly Move[]): PartKind {
  return { kind: "function", moves, ...(undos && { undoIfUnsure: chance.happens(0.6) }) };
}

function planPart(chance: Chance, means: Means, depth: number): Part {
  let part = planKind(chance, means, depth);
  // Programs nest only once, and have a sleep in place of a deeper one.
  const kinds = means.kinds?.map((kind) => (kind === "flow" && depth > 0 ? "sleep" : kind));
  while (kinds && !kinds.includes(part.kind)) part = planKind(chance, means, depth);
  if (!chance.happens(0.3)) return part;
  return { ...part, lateMs: chance.below(chance.pick([50, 500, 1_500])) };
}

function planKind(chance: Chance, means: Means, depth: number): PartKind {
  const { crowd } = means;
  const moves = [chance.pick(MOVES), chance.pick(MOVES)];
  return chance.pick<() => PartKind>([
    () => ({ kind: "task", moves }),
    () => ({ kind: "task", moves }),
    () => planFunction(chance, means, [chance.pick(OWN_MOVES), chance.pick(OWN_MOVES)]),
    () => ({ kind: "sleep", ms: chance.below(3_000) }),
    () => ({ kind: "signal", ms: 1_000 + chance.below(6_000) }),
    () => {
      const count = crowd > 0 && chance.happens(0.03) ? crowd : chance.below(6);
      return { kind: "many", count, moves: [chance.pick(OWN_MOVES)] };
    },
    () => {
      const kind = chance.pick<"chain" | "fork">(["chain", "fork"]);
      return { kind, moves: Array.from({ length: 4 }, () => chance.pick(RELAY_MOVES)) };
    },
    () =>
      depth < 1
        ? { kind: "flow", stages: planStages(chance, { ...means, crowd: 0 }, depth + 1) }
        : { kind: "sleep", ms: 0 },
  ])();
}

/**
 * Receives what an attempt requests and is told; `key` identifies attempts that must agree. For
 * steps requested together, it also gets those that must all succeed before the handler continues,
 * unless one fails.
 */
export type Hears = (
  key: string,
  fence: number,
) => (what: string, together?: readonly string[]) => void;

/** The tasks that may be steps. */
interface StepKinds {
  readonly plain: BaseTask;
  readonly patient: BaseTask;
  /** Runs for each input of a chunk. */
  readonly member: BaseTask;
  /** Executes the first of its moves and returns the others. */
  readonly relay: BaseTask;
  readonly flow: BaseTask;
}

type Ask = (ctx: TaskContext, part: Part, as: string) => Promise<unknown>;

/**
 * Defines the task that executes such programs, and the tasks among its steps besides `plain` and
 * `patient`.
 */
export function defineFlows(
  clock: Clock,
  around: Around,
  hears: Hears,
  [plain, patient]: readonly BaseTask[],
): BaseTask[] {
  const flow: BaseTask = defineTask<FlowInput, unknown>({
    name: "flow",
    retry: { attempts: 2, delay: "300ms" },
    run: (input, ctx) => around(input, ctx, () => play(input, ctx, clock, hears, ask)),
  });
  // Its result does not identify the attempt, which is shared by several inputs.
  const member: BaseTask = defineTask<Input, number>({
    name: "member",
    retry: { attempts: 2, delay: "300ms" },
    run: async ({ moves: [move] }, { signal }) => {
      await makeOwn(move, clock, signal);
      return 1;
    },
  });
  const relay: BaseTask = defineTask<Relayed, unknown>({
    name: "relay",
    retry: { attempts: 2, delay: "300ms" },
    run: (input, ctx) => {
      const { fence, attempt, signal } = ctx;
      const [move, ...moves] = ("left" in input ? input.left : input).moves;
      return around(given([]), ctx, async () => {
        await makeOwn(move, clock, signal);
        return { ...given(moves), fence, attempt };
      });
    },
  });
  const kinds = { plain, patient, member, relay, flow } as StepKinds;
  const ask: Ask = (ctx, part, as) => askFor(kinds, clock, ctx, part, as);
  return [flow, member, relay];
}

/** The input of a relay: from one predecessor, or from two. */
type Relayed = Input | { readonly left: Input; readonly right: Input };

async function makeOwn(move: Move | undefined, clock: Clock, signal: AbortSignal): Promise<void> {
  if (move === "work") await clock.sleep(300, signal);
  if (move === "fail" || move === "fail for good") throw new Error(move);
}

async function play(
  { n, stages }: FlowInput,
  ctx: TaskContext,
  clock: Clock,
  hears: Hears,
  ask: Ask,
): Promise<undefined> {
  const { id, fence } = ctx;
  const { generation } = ctx as TaskContext & { readonly generation: number };
  const told = hears(`${id}#${n}#${generation}`, fence);
  let path = "";
  for (const [index, { waits, parts }] of stages.entries()) {
    const names = parts.map((_, at) => `${index}${path}.${at}`);
    const requests = parts.map((part, at) => () => {
      const name = names[at] as string;
      told(`asks for ${name}`, waits === "together" ? names : []);
      const { lateMs } = part;
      if (lateMs === undefined) return ask(ctx, part, name);
      return clock.sleep(lateMs).then(() => ask(ctx, part, name));
    });
    const { results, branch = "" } = await waitFor(ctx, waits, requests);
    told(`${waits}: ${results}`);
    // The next steps depend on the results.
    path += branch;
  }
  return undefined;
}

/**
 * Requests the steps of a stage. `branch` is one character that depends on the winner of a race.
 */
export async function waitFor(
  ctx: TaskContext,
  waits: Stage["waits"],
  requests: readonly (() => Promise<unknown>)[],
): Promise<{ readonly results: string; readonly branch?: string }> {
  const steps = () => requests.map((request) => request());
  switch (waits) {
    case "all":
      return { results: String(await Promise.all(steps().map(outcome))) };
    case "together":
      return { results: await outcome(ctx.all(steps())) };
    case "first": {
      const numbered = steps().map(async (step, at) => `${at} ${await outcome(step)}`);
      const results = await Promise.race(numbered);
      return { results, branch: results.charAt(0) };
    }
    case "race": {
      // Only bare steps are cancelled when they lose, so the result cannot name the winner.
      const results = await outcome(ctx.race(steps()));
      return { results, branch: String(results.length % 10) };
    }
    case "branches": {
      const race = ctx.race(Object.fromEntries(requests.entries()));
      const results = await outcome(race);
      return {
        results,
        branch: await race.then(
          ({ name }) => String(name),
          () => "f",
        ),
      };
    }
  }
}

function askFor(
  { plain, patient, member, relay, flow }: StepKinds,
  clock: Clock,
  ctx: TaskContext,
  part: Part,
  as: string,
): Promise<unknown> {
  const { queue } = ctx;
  switch (part.kind) {
    case "task": {
      const how = { as, queue: part.queue ?? queue };
      return ctx.run(as.length % 2 === 0 ? plain : patient, given(part.moves), how);
    }
    case "many": {
      const isList = part.count % 3 === 0;
      const inputs = isList ? Array(part.count).fill(given(part.moves)) : rowsOf(part, ctx.fence);
      const failures = part.count % 2 === 0 ? "stop" : "collect";
      // In pairs, a large number of tasks would keep a real worker busy for minutes.
      const open = part.count > 5 ? 100 : part.count > 3 ? 2 : 10;
      const how = { as, queue, failures, open } as const;
      const made = as.length % 2 === 0 ? ctx.map(plain, inputs, how) : undefined;
      return (made ?? ctx.map(member, inputs, { ...how, chunk: 2 })).then(
        ({ count, failed }) => `${failed} of ${count}`,
      );
    }
    case "chain":
    case "fork": {
      const pass = (input: unknown, name: string) =>
        ctx.run(relay, input, { as: `${as}-${name}`, queue });
      const first = pass(given(part.moves), "1");
      const next = () =>
        part.kind === "chain"
          ? pass(first, "2")
          : ctx.all({ left: pass(first, "2"), right: pass(first, "3") });
      return pass(next(), "4");
    }
    case "flow":
      return ctx.run(flow, { ...given([]), stages: part.stages }, { as, queue });
    case "sleep":
      return ctx.sleep(as, timeOf(part));
    case "signal":
      return ctx.waitFor(go, { as, timeout: timeOf(part) });
    case "function": {
      const [move] = part.moves;
      const work = async () => {
        if (move === "work") await clock.sleep(300, ctx.signal);
        if (move === "dawdle") await clock.sleep(3_000, ctx.signal);
        if (move === "fail" || move === "fail for good") throw new Error(`${move} in ${as}`);
        return as;
      };
      if (!part.undoIfUnsure) return ctx.step(as, work, {});
      return ctx.step(as, work, { undo: () => {}, undoIfUnsure: true });
    }
  }
}

function timeOf({ ms, date }: Part & { kind: "sleep" | "signal" }): number | Date {
  return date === undefined ? ms : new Date(date);
}

/** A row of a query: its index, the number of rows, and when the query ran. */
export interface Row extends Input {
  readonly row: readonly [asked: number, at: number, of: number];
}

/** A query that returns different rows each time, and sometimes fails. */
async function* rowsOf({ count, moves }: Part & { kind: "many" }, asked: number) {
  const of = count + (asked % 2);
  for (let at = 0; at < of; at += 1) {
    if (at > 0 && asked % 11 === 0) throw new Error("The query broke off.");
    yield { ...given(moves), row: [asked, at, of] } satisfies Row;
  }
}

/** Steps have no order number. */
function given(moves: readonly Move[]): Input {
  return { n: 0, moves };
}

/** The outcome of a step, which is the same in every attempt. */
async function outcome(step: Promise<unknown>): Promise<string> {
  try {
    return JSON.stringify(await step) ?? "nothing";
  } catch (error) {
    return `failed: ${(error as Error).message}`;
  }
}
