/** The tasks that execute the programs of sagas. */
import type { Clock } from "../../src/base/time/clock.ts";
import type { TaskContext } from "../../src/task/define/context.ts";
import { again } from "../../src/task/define/outcome.ts";
import { defineSignal, type Signal } from "../../src/task/define/signal.ts";
import type { StepContext } from "../../src/task/define/steps.ts";
import { type BaseTask, defineTask } from "../../src/task/define/task.ts";
import { FinalError } from "../../src/task/failure.ts";
import { waitFor } from "../world/flows.ts";
import { type Around, type Input, make, PACE } from "../world/handlers.ts";
import type { Ledger } from "../world/ledger.ts";
import { costOf, type SagaInput, type SagaPart, type Try, tenantOf, VARIANTS } from "./program.ts";

/** The signal of sagas. Its value identifies it, and is its answer, too. */
export const NOTE: Signal<string, string> = defineSignal<string, string>("note");

/** The stream to which each try of a function writes its idempotency key. */
export const OUTPUT = "output";

/** Whether a saga shows the streams of the child with this name or key. */
export function isShown(step: string): boolean {
  return !step.endsWith(".1");
}

const CROWD = 205;
const TRY_MS: Partial<Record<Try, number>> = { work: 300, dawdle: 3_000, linger: 12_000 };
const RETRY = { attempts: 2, delay: "300ms" } as const;

type LegInput = Input & Pick<SagaInput, "variant">;

/** What the steps of one attempt need. */
interface Scene {
  readonly ctx: TaskContext;
  readonly variant: number;
  readonly clock: Clock;
  readonly ledger: Ledger;
  readonly saga: BaseTask;
  readonly leg: BaseTask;
}

/** Defines the sagas, and the task among their steps. */
export function defineSagas(clock: Clock, ledger: Ledger, around: Around): BaseTask[] {
  const leg: BaseTask = defineTask<LegInput, unknown>({
    name: "leg",
    retry: RETRY,
    limit: { starts: "12/1s", cost: costOf },
    run: (input, ctx) => {
      const { id, fence, idempotencyKey: key } = ctx;
      const move = input.moves[ledger.diary.tried(id)] ?? "succeed";
      ledger.diary.onWork({ id, fence, kind: "work", key });
      return around(input, ctx, async () => {
        await ctx.stream(OUTPUT).write(key);
        return make(move, ctx, clock, PACE);
      });
    },
  });
  const run = (input: SagaInput, ctx: TaskContext) =>
    around(input, ctx, () =>
      play(input, { ctx, variant: input.variant, clock, ledger, saga, leg }),
    );
  const saga: BaseTask = defineTask<SagaInput, unknown>({ name: "saga", retry: RETRY, run });
  const metered = defineTask<SagaInput, unknown>({
    name: "saga.metered",
    retry: RETRY,
    limit: [
      { across: "saga.running", running: 2, key: tenantOf },
      { across: "saga.budget", starts: "8/2s", key: tenantOf, cost: costOf },
    ],
    run,
  });
  const exclusive = defineTask<SagaInput, unknown>({
    name: "saga.exclusive",
    retry: RETRY,
    limit: { unfinished: 1, key: tenantOf },
    run,
  });
  return [leg, saga, metered as BaseTask, exclusive as BaseTask];
}

async function play({ n, stages, laps, variant }: SagaInput, scene: Scene): Promise<unknown> {
  const { ctx, ledger } = scene;
  const { id, fence } = ctx;
  const told = ledger.hears(`${id}#${ledger.diary.runOf(id, fence)}`, fence);
  for (const [index, { waits, parts }] of stages.entries()) {
    const names = parts.map((_, at) => `${index}.${at}`);
    const requests = parts.map((part, at) => () => {
      const name = names[at] as string;
      told(`asks for ${name}`, waits === "together" || waits === "strict" ? names : []);
      try {
        return request(scene, part, name);
      } catch (refusal) {
        // If it threw, nothing would await the parts before it, which may be refused as well.
        return Promise.reject(refusal);
      }
    });
    if (waits === "strict") told(JSON.stringify(await ctx.all(requests.map((each) => each()))));
    else told(`${waits}: ${(await waitFor(ctx, waits, requests)).results}`);
  }
  if (!laps) return undefined;
  ledger.diary.loops.add(`${id}@${fence}`);
  return again({ n, moves: [], stages, laps: laps - 1, variant: (variant + 1) % VARIANTS });
}

function request(scene: Scene, part: SagaPart, as: string): Promise<unknown> {
  const { ctx, variant, saga, leg } = scene;
  const how = { as, queue: ctx.queue };
  const undo = "undo" in part && part.undo ? { undo: undoOf(scene, as, part.undo) } : undefined;
  // Each value of `undoIfUnsure` has an overload of its own, and none accepts both.
  const isUnsure = "undoIfUnsure" in part && part.undoIfUnsure === true;
  const unsure = undo && isUnsure ? ({ ...undo, undoIfUnsure: true } as const) : undefined;
  const child = { ...how, streams: isShown(as) };
  const runChild = (task: BaseTask, input: unknown) =>
    unsure
      ? ctx.run(task, input, { ...child, ...unsure })
      : ctx.run(task, input, { ...child, ...undo });
  switch (part.kind) {
    case "function": {
      const fn = (step: StepContext) => work(scene, as, part.tries, step);
      return unsure ? ctx.step(as, fn, unsure) : ctx.step(as, fn, { ...undo });
    }
    case "task":
      return runChild(leg, { n: 0, moves: part.moves, variant });
    case "map": {
      const inputs = Array(part.count).fill({ n: 0, moves: part.moves, variant });
      return ctx.map(leg, inputs, { ...how, open: 4 }).then(({ count }) => count);
    }
    case "saga":
      return runChild(saga, { n: 0, moves: [], ...part.program, variant });
    case "crowd":
      return ctx.all(Array.from({ length: CROWD }, (_, at) => ctx.step(`${as}-${at}`, () => at)));
    case "sleep":
      return ctx.sleep(as, part.ms);
    case "signal":
      return hear(ctx, part, as);
    case "callback":
      return callBack(scene, part.ms, as);
  }
}

async function work(scene: Scene, step: string, tries: readonly Try[], own: StepContext) {
  const { ctx, ledger } = scene;
  ledger.diary.onWork({ id: ctx.id, fence: ctx.fence, step, kind: "work", key: own.id });
  await ctx.stream(OUTPUT).write(own.id);
  await makeTry(scene, step, tries, own);
  return { key: own.id };
}

function undoOf(scene: Scene, step: string, tries: readonly Try[]) {
  const { ctx, ledger } = scene;
  return (_result: unknown, own: StepContext) => {
    ledger.diary.onWork({ id: ctx.id, fence: ctx.fence, step, kind: "undo", key: own.id });
    return makeTry(scene, `undo of ${step}`, tries, own);
  };
}

async function makeTry(scene: Scene, what: string, tries: readonly Try[], own: StepContext) {
  const move = tries[scene.ledger.diary.tried(`${scene.ctx.id} ${what}`)] ?? "succeed";
  if (move === "fail") throw new Error(`${what} fails`);
  if (move === "fail for good") throw new FinalError(`${what} fails for good`);
  const ms = TRY_MS[move];
  if (ms !== undefined) await scene.clock.sleep(ms, own.signal);
}

async function hear(ctx: TaskContext, { ms, answers }: SagaPart & { kind: "signal" }, as: string) {
  const note = await ctx.waitFor(NOTE, { as, timeout: ms });
  if (note === undefined || answers === undefined) return note;
  if (answers > 0) await ctx.sleep(`${as}-think`, answers);
  ctx.answer(NOTE, note, { as });
  return note;
}

/** Whoever completes a callback sends its token as the value. */
async function callBack({ ctx, ledger }: Scene, timeout: number, step: string) {
  const { id, fence } = ctx;
  const { diary } = ledger;
  const { token, result } = await ctx.callback<string>(step, { timeout });
  const [root = id] = id.split("/");
  await ctx.step(`${step}-link`, () => {
    // A token is random, so a restore that loses it leads to another.
    if (ledger.isKept(id, fence)) diary.onWork({ id, fence, step, kind: "token", key: token });
    diary.tokens.set(root, [...new Set(diary.tokens.get(root)).add(token)]);
  });
  const value = await result();
  if (value !== undefined && value !== token) {
    diary.onWrong("W15", id, `the callback ${step} got the value for another token`);
  }
  return value !== undefined;
}
