/**
 * Workflows that begin a new run while steps of the last one are open; `oracle/rerun-check.ts`
 * judges them. Older releases run this folder too, so it uses only what the previous one has.
 */
import type { Clock } from "../../../src/base/time/clock.ts";
import type * as current from "../../../src/index.ts";
import type { TaskContext } from "../../../src/task/define/context.ts";
import type { Journal } from "../journal.ts";

/** Their queue, which no producer pauses or purges. */
export const RERUN_QUEUE = "reruns";
/** The start of their ids. */
export const RERUN_PREFIX = "rerun-";
/** The workflow that is restarted by signals, and never retried. */
export const CART = "cart";

/** The input of a workflow, which it passes on to all tasks below it. */
export interface Batch {
  /** The number of the order. */
  readonly n: number;
  /** Differs between the inputs of one workflow. */
  readonly edition: number;
}

/** An idempotency key that an attempt was given; `step` is absent for that of a child task. */
export interface KeyUse {
  readonly id: string;
  readonly fence: number;
  readonly step?: string;
  readonly key: string;
  readonly release: string;
}

/** The process that runs the workflows. */
export interface Host {
  readonly etask: typeof current;
  readonly release: string;
  readonly process: string;
  readonly clock: Clock;
  /** Records attempts and their idempotency keys. */
  readonly effects: Pick<Journal, "write">;
}

const COMMON = { queue: RERUN_QUEUE, retention: "30s" } as const;
const PAYOUT = "payout";
const PAYOUTS = 3;
const PAYOUT_MS = 400;
const UNDO_MS = 1_200;
const ROUNDS = 2;

type Work = (batch: Batch, ctx: TaskContext) => Promise<unknown>;

/** Defines them for one process. */
export function defineReruns(host: Host) {
  const { clock } = host;
  const { again, defineSignal, defineTask, FinalError } = host.etask;
  const { handler, keyedStep } = recorders(host);
  const item = defineSignal<number>("item");
  const define = (name: string, work: Work, options: object = {}) =>
    defineTask<Batch, unknown>({ name, ...COMMON, ...options, run: handler(work) });
  // One at a time, so that most of them wait.
  const payout = define(PAYOUT, () => clock.sleep(PAYOUT_MS), {
    limit: { key: ({ n }: Batch) => String(n), running: 1 },
  });
  const pay: Work = (batch, ctx) => ctx.map(payout, Array(PAYOUTS).fill(batch));
  const server = define("server", async (batch, ctx) => {
    await ctx.step("create", () => {}, { undo: () => clock.sleep(UNDO_MS) });
    await pay(batch, ctx);
  });
  const site = define("site", (batch, ctx) => ctx.run(server, batch));
  const fanOut: Work = (batch, ctx) => Promise.all([pay(batch, ctx), ctx.run(site, batch)]);
  const quoted: Work = async (batch, ctx) => {
    await keyedStep(ctx, "quote");
    await Promise.all([fanOut(batch, ctx), keyedStep(ctx, "book")]);
  };
  const payroll = define("payroll", quoted);
  const limited = define("limited-payroll", quoted, {
    limit: { across: "payrolls", unfinished: 50 },
  });
  const loop = define("loop", async (batch, ctx) => {
    const verify = async () => {
      await clock.sleep(2 * PAYOUT_MS);
      if (batch.edition < ROUNDS) throw new FinalError("The exchange rate is stale.");
    };
    return Promise.all([quoted(batch, ctx), ctx.step("verify", verify)]).catch((error) => {
      if (batch.edition >= ROUNDS) throw error;
      return again({ ...batch, edition: batch.edition + 1 });
    });
  });
  const cart = define(CART, async (batch, ctx) => {
    await ctx.waitFor(item, { timeout: "1s" });
    await Promise.race([quoted(batch, ctx), ctx.sleep("closing time", "1s")]);
  });
  const workflows = { payroll, limited, loop, cart };
  return { ...workflows, item, tasks: [payout, server, site, ...Object.values(workflows)] };
}

/** What {@link defineReruns} returns. */
export type Reruns = ReturnType<typeof defineReruns>;

function recorders({ release, process, clock, effects }: Host) {
  const note = ({ id, fence }: TaskContext, use: Pick<KeyUse, "key" | "step">) =>
    effects.write({ kind: "key", use: { id, fence, release, ...use } });
  const handler = (work: Work) => async (batch: Batch, ctx: TaskContext) => {
    const { id, attempt, fence } = ctx;
    const at = clock.monotonic();
    const run = { id, attempt, fence, process, startedAt: at };
    effects.write({ kind: "run", at, wall: Date.now(), run });
    const { idempotencyKey: key } = ctx as { idempotencyKey?: string };
    if (key !== undefined && id.includes("/")) note(ctx, { key });
    const ran = (ended = {}) =>
      effects.write({ kind: "ran", at: clock.monotonic(), id, fence, ...ended });
    // The handler of a workflow may be left suspended, and then needs no permit.
    if (ctx.name !== PAYOUT) ran();
    try {
      const outcome = await work(batch, ctx);
      const isAgain = "input" in Object(outcome);
      const result = isAgain ? outcome : { fence, attempt };
      ran({ result: JSON.stringify(result) });
      return result;
    } catch (error) {
      ran();
      throw error;
    }
  };
  /** Takes several tries, so that other workers and later runs continue it. */
  const keyedStep = (ctx: TaskContext, step: string) => {
    const tries = step === "book" ? 3 : 1;
    const work = ({ id, attempt }: { id: string; attempt: number }) => {
      note(ctx, { step, key: id });
      if (attempt < tries) throw new Error("The bank is busy.");
    };
    return ctx.step(step, work, { retry: { attempts: 5, delay: "400ms", backoff: "constant" } });
  };
  return { handler, keyedStep };
}
