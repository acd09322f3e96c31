/** Rule 5: an abort listener of a try runs in that try's context, whatever aborts it. */
import { AsyncLocalStorage } from "node:async_hooks";
import { expect, test } from "vitest";
import type { TaskContext } from "../../../src/task/define/context.ts";
import type { TaskHandle } from "../../../src/task/define/handle.ts";
import { defineTask } from "../../../src/task/define/task.ts";
import { FinalError } from "../../../src/task/failure.ts";
import { runHandler } from "../../../src/testing/run-handler.ts";
import type { Worker } from "../../../src/worker/worker.ts";
import { dropSessions } from "../../support/sessions.ts";
import { createWorld, type World } from "../../support/world.ts";

/** What a listener has found in `ctx.signal`: whether it was its step's, and its reason. */
type Heard = readonly [isOwn: boolean, reason: unknown];

/** Waits for the abort of `ctx.signal`, and of a signal that is derived from it. */
function listen(ctx: TaskContext, heard: Heard[]): Promise<unknown> {
  const own = ctx.signal;
  const hear = (signal: AbortSignal) =>
    new Promise((resolve) => {
      const note = () => heard.push([ctx.signal === own, ctx.signal.reason?.reason]);
      signal.addEventListener("abort", () => resolve(note()));
    });
  return Promise.all([hear(own), hear(AbortSignal.any([own, new AbortController().signal]))]);
}

interface Cause {
  readonly reason: string;
  /** Default: one step that listens. */
  flow?(ctx: TaskContext, wait: () => Promise<unknown>): Promise<unknown>;
  act?(parts: { world: World; worker: Worker; handle: TaskHandle }): Promise<unknown>;
}

async function failSoon(ctx: TaskContext): Promise<never> {
  await ctx.sleep("soon", "1s");
  throw new FinalError("no");
}

async function* oneAfter(wait: () => Promise<unknown>): AsyncGenerator<number> {
  await wait();
  yield 1;
}

const CAUSES: Record<string, Cause> = {
  "the task's timeout": { reason: "timeout" },
  "the step's timeout": {
    reason: "timeout",
    flow: (ctx, wait) => ctx.step("wait", wait, { timeout: "1s" }),
  },
  "a cancel": { reason: "cancelled", act: ({ handle }) => handle.cancel() },
  "a shutdown": { reason: "shutdown", act: ({ worker }) => worker.stop() },
  "a lost lease": {
    reason: "lease-lost",
    act: ({ world, worker }) => dropSessions(world, worker.id),
  },
  "a lost race": {
    reason: "cancelled",
    flow: (ctx, wait) =>
      ctx.race({ slow: () => ctx.step("wait", wait), fast: () => ctx.sleep("soon", "1s") }),
  },
  "the end of the workflow": {
    reason: "cancelled",
    flow: (ctx, wait) => Promise.all([ctx.step("wait", wait), failSoon(ctx)]),
  },
  "the timeout of an undo": {
    reason: "timeout",
    flow: (ctx, wait) => ctx.step("do", () => 1, { undo: wait }).then(() => failSoon(ctx)),
  },
  "a cancel of a map's source": {
    reason: "cancelled",
    flow: (ctx, wait) => ctx.map(echo, oneAfter(wait)),
    act: ({ handle }) => handle.cancel(),
  },
};

const echo = defineTask({ name: "echo", run: (n: number) => n });

test.each(Object.entries(CAUSES))("abort listeners: %s", async (_name, { reason, flow, act }) => {
  await using world = createWorld();
  const heard: Heard[] = [];
  const task = defineTask({
    name: "flow",
    timeout: { soft: "1m", hard: "2m" },
    run: (_: undefined, ctx) => {
      const wait = () => listen(ctx, heard);
      return flow ? flow(ctx, wait) : ctx.step("wait", wait);
    },
  });
  const worker = (await world.app([task, echo])).createWorker({ drain: "1s" });
  await worker.start();
  const handle = await task.delay(undefined);
  await world.clock.advance(100);
  if (act) await world.drive(act({ world, worker, handle }));
  await world.until(() => heard.length >= 2);
  expect(heard.slice(0, 2)).toEqual(Array(2).fill([true, reason]));
});

test("abort listeners: they see the program's own async context of their step", async () => {
  await using world = createWorld();
  const tenant = new AsyncLocalStorage<string>();
  const heard: unknown[] = [];
  const wait = ({ signal }: { signal: AbortSignal }) =>
    new Promise((done) =>
      signal.addEventListener("abort", () => done(heard.push(tenant.getStore()))),
    );
  const task = defineTask({
    name: "flow",
    run: (_: undefined, ctx) => tenant.run("acme", () => ctx.step("wait", wait)),
  });
  await (await world.app([task])).createWorker().start();
  const handle = await task.delay(undefined);
  await world.clock.advance(100);
  await world.drive(handle.cancel());
  await world.drive(handle.settle());
  tenant.disable();
  expect(heard).toEqual(["acme"]);
});

test.each(["timeout", "given"])("abort listeners: in runHandler (%s)", async (reason) => {
  const heard: Heard[] = [];
  const given = new AbortController();
  const abortOutside = AsyncLocalStorage.bind(() => given.abort({ reason }));
  const task = defineTask({
    name: "flow",
    run: (_: undefined, ctx) => {
      const wait = () => {
        const listening = listen(ctx, heard);
        if (reason === "given") abortOutside();
        return listening;
      };
      return ctx.step("wait", wait, { timeout: { soft: 10, hard: "1m" } });
    },
  });
  await runHandler(task, undefined, { signal: given.signal });
  expect(heard).toEqual(Array(2).fill([true, reason]));
});
