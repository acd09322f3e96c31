import { AsyncLocalStorage } from "node:async_hooks";
import { inspect } from "node:util";
import { expect, test } from "vitest";
import {
  type AttemptReport,
  type BaseTask,
  createApp,
  FinalError,
  type Middleware,
  StepFailedError,
  snooze,
} from "../../../src/index.ts";
import { defineTask } from "../../../src/task/define/task.ts";
import { noteEvents } from "../../support/events.ts";
import { dropSessions } from "../../support/sessions.ts";
import { defineHeldTask, defineQuickTask } from "../../support/tasks.ts";
import { createWorld, type World } from "../../support/world.ts";

const seen = defineTask<void>({ name: "seen", run: (_input, { headers }) => headers });

async function headersOf(world: World, id: string) {
  const app = await world.app();
  return (await app.tasks.get(id))?.headers;
}

test("middleware: a tenant goes along with every task that is enqueued, by whichever call", async () => {
  await using world = createWorld();
  const tenants = new AsyncLocalStorage<string>();
  const calls: unknown[] = [];
  const tenant: Middleware = {
    enqueue: (call, next) => {
      calls.push(call);
      return next({ tenant: tenants.getStore() });
    },
    run: ({ headers }, next) => tenants.run(headers.tenant ?? "none", next),
  };
  const whose = defineTask({ name: "whose", run: () => tenants.getStore() });
  const app = await world.app([whose], { middleware: [tenant] });
  await app.createWorker().start();
  const [one, [two], three] = await tenants.run("acme", () =>
    Promise.all([
      whose.delay(undefined, { id: "one" }),
      whose.delayMany([undefined], { queue: "default" }),
      app.tasks.enqueue("whose", undefined, { headers: { tenant: "given" } }),
      whose.delayMany([undefined].values(), { id: "four" }),
    ]),
  );
  const none = await whose.delay();
  await app.schedules.create("hourly", { task: "whose", every: "1h" });
  const triggered = await tenants.run("trigger", () => app.schedules.trigger("hourly"));
  const handles = [one, two, three, app.tasks.handle("four"), none, triggered];
  const results = handles.map((handle) => handle?.result());
  expect(await world.drive(Promise.all(results))).toEqual([
    ...["acme", "acme", "given", "acme", "none", "trigger"],
  ]);
  const kind = { name: "whose", queue: "default" };
  expect(calls).toEqual([
    ...[1, 1, 1, undefined, 1].map((count) => ({ ...kind, count })),
    { ...kind, count: 1, schedule: "hourly" },
  ]);
});

test("middleware: the first is outermost, and what is set up in one holds in all below", async () => {
  await using world = createWorld();
  const told: string[] = [];
  const layer = (name: string): Middleware => ({
    enqueue: async (_call, next) => {
      told.push(`${name} enqueues`);
      const { id, count } = await next({ both: name, [name]: "yes" });
      told.push(`${name} enqueued ${id} ${count}`);
    },
    run: async ({ id, attempt, worker, generation, schedule }, next) => {
      told.push(`${name} runs ${id} ${attempt} ${typeof worker} ${generation} ${schedule}`);
      const { outcome } = await next({ both: `${name}, running` });
      told.push(`${name} ${outcome}`);
    },
  });
  const app = await world.app([seen], {
    telemetry: layer("telemetry"),
    middleware: [layer("outer"), layer("inner")],
  });
  await app.createWorker().start();
  const handle = await seen.delay(undefined, { id: "a" });
  expect(await world.drive(handle.result())).toEqual({
    ...{ both: "inner, running", telemetry: "yes", outer: "yes", inner: "yes" },
  });
  expect(await headersOf(world, "a")).toMatchObject({ both: "inner" });
  const all = ["telemetry", "outer", "inner"];
  expect(told.filter((text) => text.includes("enqueue"))).toEqual([
    ...all.map((name) => `${name} enqueues`),
    ...all.toReversed().map((name) => `${name} enqueued a 1`),
  ]);
  expect(told.filter((text) => !text.includes("enqueue"))).toEqual([
    ...all.map((name) => `${name} runs a 1 string 1 undefined`),
    ...all.toReversed().map((name) => `${name} succeeded`),
  ]);
});

test("middleware: it hears how every attempt ended, as it was recorded", async () => {
  await using world = createWorld();
  const ends: [string, number, AttemptReport][] = [];
  const reporter: Middleware = {
    run: async ({ id, attempt }, next) => {
      ends.push([id, attempt, await next()]);
    },
  };
  let snoozes = 0;
  const oops = defineTask({
    name: "oops",
    retry: { attempts: 2, backoff: "constant", delay: "1s" },
    run: (what: string, { attempt }) => {
      if (what === "snooze" && snoozes++ === 0) return snooze("1s");
      if (what === "throw") throw new TypeError(`oops ${attempt}`);
      return undefined;
    },
  });
  const { task: deaf, calls } = defineHeldTask<string>("deaf", { timeout: { hard: "5s" } });
  const app = await world.app([oops, deaf], { middleware: [reporter] });
  const worker = app.createWorker({ drain: 0 });
  await worker.start();
  const failing = await oops.delay("throw", { id: "fails" });
  await world.drive(failing.settle());
  await world.drive((await oops.delay("snooze", { id: "snoozes" })).settle());
  await world.drive((await deaf.delay("long", { id: "long" })).settle());
  const cancelled = await deaf.delay("cancel", { id: "cancelled" });
  await world.until(() => calls.length === 2);
  await cancelled.cancel({ grace: 0 });
  await world.drive(cancelled.settle());
  await deaf.delay("stop", { id: "released" });
  await world.until(() => calls.length === 3);
  await world.drive(worker.stop());
  expect(
    ends.map(([id, attempt, { outcome, error }]) => [id, attempt, outcome, `${error}`]),
  ).toEqual([
    ["fails", 1, "retry", "TypeError: oops 1"],
    ["fails", 2, "failed", "TypeError: oops 2"],
    ["snoozes", 1, "snoozed", "undefined"],
    ["snoozes", 1, "succeeded", "undefined"],
    ["long", 1, "failed", "TimeoutError: The attempt did not finish within 5000 ms."],
    ["cancelled", 1, "cancelled", "undefined"],
    ["released", 1, "released", "undefined"],
  ]);
  expect(ends[0]?.[2].error?.stack).toContain("middleware.test.ts");
  expect(ends[0]?.[2].waitedMs).toBe(0);
});

test("middleware: an attempt that somebody else has by now is lost, whatever it came to", async () => {
  await using world = createWorld();
  const outcomes: string[] = [];
  const reporter: Middleware = {
    run: async ({ attempt }, next) => outcomes.push(`${attempt} ${(await next()).outcome}`),
  };
  const { task, calls } = defineHeldTask("deaf");
  const app = await world.app([task], { middleware: [reporter] });
  await app.createWorker().start();
  const handle = await task.delay();
  await world.until(() => calls.length === 1);
  await dropSessions(world);
  await world.until(() => calls.length === 2);
  for (const { end } of calls) end.resolve("done");
  await world.drive(handle.result());
  expect(outcomes.toSorted()).toEqual(["1 lost", "2 succeeded"]);
});

test("middleware: what it throws first refuses the call, or fails the attempt", async () => {
  await using world = createWorld();
  let open = false;
  const quota: Middleware = {
    enqueue: (_call, next) => {
      if (open) return next();
      throw new RangeError("The quota is used up.");
    },
    run: async (_attempt, next) => {
      await Promise.resolve();
      if (open) await next();
    },
  };
  const task = defineQuickTask("quick");
  const app = await world.app([task], { middleware: [quota] });
  const calls = [
    () => task.delay({ n: 1 }),
    () => task.delayMany([{ n: 1 }]),
    () => task.delayMany([{ n: 1 }].values()),
    () => app.tasks.enqueue("quick", { n: 1 }),
  ];
  for (const call of calls) await expect(call()).rejects.toThrow("The quota is used up.");
  expect((await app.tasks.list()).items).toEqual([]);
  open = true;
  const handle = await task.delay({ n: 1 });
  open = false;
  await app.createWorker().start();
  await expect(world.drive(handle.result())).rejects.toThrow(
    "A middleware returned without calling next(). Call next() to continue, or throw to reject.",
  );
});

test("middleware: what it does afterwards holds up nothing and loses nothing", async () => {
  await using world = createWorld();
  using heard = noteEvents("etask:loop:failed");
  const clumsy: Middleware = {
    enqueue: async (_call, next) => {
      await next();
      throw new Error("after the enqueue");
    },
    run: async (_attempt, next) => {
      await next();
      await next();
      throw new Error("after the attempt");
    },
  };
  const never: Middleware = { run: (_attempt, next) => next().then(() => new Promise(() => {})) };
  const silent: Middleware = { enqueue: (_call, next) => void next({ left: undefined }) };
  const app = await world.app([seen], { middleware: [clumsy, silent, never] });
  await app.createWorker().start();
  expect(await world.drive((await seen.delay()).result())).toEqual({});
  const errors = heard.seen.map(({ loop, error }) => [loop, (error as Error).message]);
  expect(errors).toEqual([
    ["middleware", "after the enqueue"],
    ["middleware", "after the attempt"],
  ]);
  await expect(seen.delay(undefined, { in: "11y" as never })).rejects.toThrow("in must be");
  expect(heard.seen).toHaveLength(2);
});

test("middleware: a schedule's tasks pass it, too, and one that it refuses comes later", async () => {
  await using world = createWorld();
  using heard = noteEvents("etask:loop:failed");
  const schedules: unknown[] = [];
  let refused = 0;
  const marker: Middleware = {
    enqueue: ({ schedule }, next) => {
      if (schedule === "picky" && refused++ < 3) throw new Error("Not yet.");
      return next({ from: `${schedule}`, own: "never" });
    },
    run: ({ schedule, headers }, next) => {
      schedules.push([schedule, headers]);
      return next();
    },
  };
  const app = await world.app([seen], { middleware: [marker] });
  await app.schedules.create("easy", { task: "seen", every: "1m", headers: { own: "yes" } });
  await app.schedules.create("picky", { task: "seen", every: "1m" });
  await app.createWorker().start();
  await world.until(() => schedules.length === 2);
  expect(schedules).toEqual([
    ["easy", { from: "easy", own: "yes" }],
    ["picky", { from: "picky", own: "never" }],
  ]);
  expect(heard.seen.map(({ loop }) => loop)).toEqual(Array(3).fill("schedule picky"));
});

test("middleware: one that hangs keeps neither other schedules nor the end of the app", async () => {
  await using world = createWorld();
  using heard = noteEvents("etask:loop:failed");
  const ticks: string[] = [];
  const hanging: Middleware = {
    enqueue: ({ schedule = "" }, next) => {
      if (schedule === "stuck") return new Promise(() => {});
      ticks.push(schedule);
      return next();
    },
  };
  const app = await world.app([seen], { middleware: [hanging] });
  await app.schedules.create("stuck", { task: "seen", every: "1s" });
  await app.schedules.create("fine", { task: "seen", every: "10s" });
  await app.createWorker().start();
  await world.until(() => ticks.length === 3);
  const [{ error } = { error: undefined }] = heard.seen;
  expect(String(error)).toContain("A middleware did not call next() within 2000 ms.");
});

test("middleware: the time of an attempt runs while a middleware does, too", async () => {
  await using world = createWorld();
  const slow: Middleware = { run: () => new Promise(() => {}) };
  const task = defineTask({ name: "quick", timeout: { hard: "5s" }, run: () => 1 });
  const app = await world.app([task], { middleware: [slow] });
  await app.createWorker({ drain: 0 }).start();
  const handle = await task.delay();
  await world.drive(handle.settle());
  const { state, error } = await handle.state();
  expect([state, error?.name]).toEqual(["failed", "TimeoutError"]);
});

test("middleware: a trace that the caller gave is not mixed with another one", async () => {
  await using world = createWorld();
  const tracer: Middleware = {
    enqueue: (_call, next) => next({ traceparent: "ours", tracestate: "ours" }),
    run: ({ headers }, next) => next({ traceparent: `${headers.traceparent}, running` }),
  };
  const told: unknown[] = [];
  const inner: Middleware = { run: ({ headers }, next) => [told.push({ ...headers }), next()][1] };
  const app = await world.app([seen], { middleware: [tracer, inner] });
  await app.createWorker().start();
  const given = await seen.delay(undefined, { id: "given", headers: { traceparent: "theirs" } });
  expect(await world.drive(given.result())).toEqual({ traceparent: "theirs, running" });
  expect(await headersOf(world, "given")).toEqual({ traceparent: "theirs" });
  expect(told).toEqual([{ traceparent: "theirs, running" }]);
});

test("middleware: headers that are no texts, or too many, are refused by their names", async () => {
  await using world = createWorld();
  let more: object = { tenant: 7 };
  const middleware: Middleware = { enqueue: (_call, next) => next(more as never) };
  const app = await world.app([seen], { middleware: [middleware] });
  await expect(seen.delay()).rejects.toThrow("headers.tenant must be a string; got 7.");
  more = { long: "x".repeat(8_200) };
  await expect(seen.delay()).rejects.toThrow(
    "headers can have at most 32 fields and 4096 bytes; got 1 fields and 8204 bytes.",
  );
  expect((await app.tasks.list()).items).toEqual([]);
});

test.each([
  [{ middleware: {} }, "middleware must be a list; got a value of type Object."],
  [
    { middleware: [{ enqueue: "next" }] },
    "middleware[0] must be an object with functions enqueue or run; got",
  ],
  [{ telemetry: true }, "telemetry must be an object with functions enqueue or run or observe"],
])("middleware: %j is refused before the store is opened", async (options, message) => {
  await expect(createApp({ store: "memory:", ...options } as never)).rejects.toThrow(message);
});

test.each([
  { kind: "function", undo: false },
  { kind: "function", undo: true },
  { kind: "task", undo: false },
  { kind: "task", undo: true },
])("middleware: it gets a failed $kind as a catch does (undo: $undo)", async ({ kind, undo }) => {
  await using world = createWorld();
  const decline = () => {
    throw Object.assign(new Error("Declined."), { final: true, declineCode: "stolen" });
  };
  const charge = defineTask({ name: "charge", run: decline });
  let caught: unknown;
  const order = defineTask({
    name: "order",
    async run(_: undefined, ctx) {
      await ctx.step("reserve", () => {}, undo ? { undo() {} } : {});
      try {
        await (kind === "task" ? ctx.run(charge) : ctx.step("charge", decline));
      } catch (error) {
        caught = error;
        throw undo ? error : new FinalError("No order.", { cause: error });
      }
    },
  });
  let reported: Error | undefined;
  const reporter: Middleware = {
    async run({ name }, next) {
      const { outcome, error } = await next();
      if (name === "order" && outcome === "failed") reported = error;
    },
  };
  const app = await world.app([order, charge], { middleware: [reporter] });
  await app.createWorker().start();
  await world.drive((await order.delay(undefined, { id: "o" })).settle());
  await world.until(() => reported !== undefined);
  const ofStep = undo ? reported : reported?.cause;
  expect(ofStep).toBeInstanceOf(StepFailedError);
  expect(ofStep).toEqual(caught);
  const id = kind === "task" ? "o/charge" : undefined;
  expect(ofStep).toMatchObject({ step: "charge", id, cause: { declineCode: "stolen" } });
});

test("middleware: a failed step's error keeps what a catch has added to it", async () => {
  await using world = createWorld();
  const decline = () => {
    throw new FinalError("Declined.");
  };
  const order = defineTask({
    name: "order",
    run: (_: undefined, ctx) =>
      ctx.step("charge", decline).catch((error: StepFailedError) => {
        throw Object.assign(error, { noAlert: true, orderId: 5 });
      }),
  });
  const checkout = defineTask({ name: "checkout", run: (_: undefined, ctx) => ctx.run(order) });
  let reported: Error | undefined;
  const reporter: Middleware = {
    async run({ name }, next) {
      const { error } = await next();
      if (name === "order") reported = error;
    },
  };
  const app = await world.app([checkout, order], { middleware: [reporter] });
  await app.createWorker().start();
  await world.drive((await checkout.delay(undefined)).settle());
  await world.until(() => reported !== undefined);
  expect(reported).toBeInstanceOf(StepFailedError);
  expect(reported).toMatchObject({ step: "charge", noAlert: true, orderId: 5 });
});

type Cause = Error & { request?: { card?: string; url: string }; cause: Error };

const SCRUBS: Record<string, (error: { cause: Cause }) => unknown> = {
  "replaces the cause": (error) => Object.assign(error, { cause: new Error("Declined.") }),
  "deletes a field": ({ cause }) => delete cause.request,
  "deletes a nested field": ({ cause }) => delete cause.request?.card,
  "replaces the inner cause": ({ cause }) => Object.assign(cause, { cause: undefined }),
  "throws an error of its own": () => {
    throw new StepFailedError("charge", { name: "Error", message: "Declined." });
  },
  "edits the inner stack": ({ cause }) => Object.assign(cause.cause, { stack: "none" }),
};

test.each(Object.keys(SCRUBS).flatMap((scrub) => [false, true].map((undo) => ({ scrub, undo }))))(
  "middleware: it gets no secret if a catch $scrub (undo: $undo)",
  async ({ scrub, undo }) => {
    await using world = createWorld();
    const isInner = scrub.includes("inner");
    const decline = () => {
      const cause = Object.assign(new Error("Refused."), isInner && { stack: "card-4242" });
      const request = { url: "/pay", ...(!isInner && { card: "card-4242" }) };
      throw Object.assign(new FinalError("Declined.", { cause }), { request });
    };
    const order = defineTask({
      name: "order",
      async run(_: undefined, ctx) {
        await ctx.step("reserve", () => {}, undo ? { undo() {} } : {});
        await ctx.step("charge", decline).catch((error) => {
          expect(inspect(error, { depth: 9, showHidden: true })).toContain("card-4242");
          SCRUBS[scrub]?.(error);
          throw error;
        });
      },
    });
    const reported = await reportedFailure(world, order);
    expect(reported).toBeInstanceOf(StepFailedError);
    expect(reported).toMatchObject({ step: "charge", cause: { message: "Declined." } });
    expect(inspect(reported, { depth: 9, showHidden: true })).not.toContain("card-4242");
  },
);

test("middleware: a cause keeps the fields that a catch has left alone", async () => {
  await using world = createWorld();
  const declined = Object.assign(new FinalError("Declined."), { reason: "stolen", card: "4242" });
  const order = defineTask({
    name: "order",
    run: (_: undefined, ctx) =>
      ctx
        .step("charge", () => Promise.reject(declined))
        .catch((error) => {
          Object.assign(error.cause, { message: "Order 7: declined.", card: undefined });
          throw error;
        }),
  });
  const { cause } = await reportedFailure(world, order);
  expect(cause).toMatchObject({ message: "Order 7: declined.", reason: "stolen" });
  expect(cause).not.toHaveProperty("card");
});

test("middleware: it may rename a failed step's error, as may a catch", async () => {
  await using world = createWorld();
  const order = defineTask({
    name: "order",
    run: (_: undefined, ctx) =>
      ctx
        .step("charge", () => Promise.reject(new FinalError("Declined.")))
        .catch((error) => Promise.reject(Object.assign(error, { name: "OrderError" }))),
  });
  const reported = await reportedFailure(world, order);
  expect(reported.name).toBe("OrderError");
  const plain = new StepFailedError("charge", { name: "Error", message: "Declined." });
  plain.name = "order/charge";
  expect(String(plain)).toMatch(/^order\/charge: The step/);
});

/** Runs a task that fails, and returns the error that middleware gets. */
async function reportedFailure(world: World, task: BaseTask<undefined>): Promise<Error> {
  const reported = Promise.withResolvers<Error>();
  const reporter: Middleware = {
    async run(_attempt, next) {
      const { outcome, error } = await next();
      if (outcome === "failed" && error) reported.resolve(error);
    },
  };
  const app = await world.app([task], { middleware: [reporter] });
  await app.createWorker().start();
  await task.delay(undefined);
  return await world.drive(reported.promise);
}
