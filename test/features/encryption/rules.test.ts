import { setTimeout } from "node:timers/promises";
import { expect, test, vi } from "vitest";
import { type Codec, encrypt } from "../../../src/codec/index.ts";
import { type App, createApp, defineSignal, defineTask } from "../../../src/index.ts";
import { put } from "../../../src/store/part.ts";
import { createResolvingStore } from "../../../src/store/resolving-store.ts";
import { StoreUnavailableError } from "../../../src/store/store-errors.ts";
import { upgradeLayout } from "../../../src/task/processes/layout-upgrade.ts";
import { testApp } from "../../../src/testing/index.ts";
import { diagnose } from "../../support/diagnose.ts";
import { useFirstLayout } from "../../support/first-layout.ts";
import { TroubledStore, writtenKeys } from "../../support/troubled-store.ts";
import { createWorld, type World } from "../../support/world.ts";
import { KEY_A, KEY_B, withKeys } from "./keys.ts";

const go = defineSignal<string>("go");
const AES = withKeys(KEY_A).codec;

function echoTask() {
  const run = vi.fn((input: unknown) => input);
  return { run, echo: defineTask({ name: "echo", run }) };
}

async function work(world: World, app: App) {
  const worker = app.createWorker({ awake: 0, idle: false });
  await world.drive(worker.start());
  return () => world.drive(worker.stop());
}

async function pausedFor(world: World, app: App, id: string): Promise<string> {
  const reason = async () => (await app.tasks.why(id)).reasons[0];
  await world.until(async () => (await reason()).code === "key-missing");
  return (await reason()).text;
}

async function stored(world: World, key: string): Promise<string> {
  return Buffer.from((await world.store.get(key))?.value ?? []).toString();
}

test.each([
  ["no codec", {}, "x", /has no codec/],
  ["no codec, for a task without an input", {}, undefined, /has no codec/],
  ["another key, for a large input", withKeys(KEY_B), "x".repeat(9_000), /lacks the key/],
])("a worker with %s leaves the task waiting, as a finding", async (_, options, input, cause) => {
  await using world = createWorld();
  const { run, echo } = echoTask();
  const app = await world.app([echo], withKeys(KEY_A));
  const handle = await echo.delay(input, { atMostOnce: true });
  const keyless = await world.app([echo], options);
  await work(world, keyless);
  await world.clock.advance(120_000);
  expect(await pausedFor(world, keyless, handle.id)).toMatch(cause);
  const findings = await world.drive(diagnose(world.store, world.clock));
  const finding = findings.find(({ reason }) => reason?.code === "key-missing");
  expect(finding?.command).toBe(`etask tasks get ${handle.id}`);
  expect(run).not.toHaveBeenCalled();

  await work(world, app);
  expect(await world.drive(handle.result({ timeout: "35s" }))).toBe(input);
  expect(await handle.state()).toMatchObject({ attempt: 1, snoozed: 0, error: undefined });
});

test("a workflow that meets a newer key neither catches that nor repeats a step", async () => {
  await using world = createWorld();
  const slow = vi.fn(() => world.clock.sleep(20_000));
  const undo = vi.fn();
  const flow = defineTask({
    name: "flow",
    async run(_: undefined, ctx) {
      const signal = ctx.waitFor(go).catch(() => "caught");
      return (await Promise.all([signal, ctx.step("slow", slow, { undo })]))[0];
    },
  });
  const old = await world.app([flow], withKeys(KEY_A));
  const { id } = await flow.delay(undefined);
  const stop = await work(world, old);
  await world.until(() => slow.mock.calls.length === 1);
  const rotated = await world.app([flow], withKeys(KEY_B, KEY_A));
  await rotated.tasks.signal(id, go, "value");
  await pausedFor(world, rotated, id);
  await stop();
  await work(world, rotated);
  expect(await world.drive(rotated.tasks.handle(id).result())).toBe("value");
  expect([slow.mock.calls.length, undo.mock.calls.length]).toEqual([1, 0]);
});

test("a woken workflow waits for the key of a recorded step", async () => {
  await using world = createWorld();
  const flow = defineTask({
    name: "flow",
    async run(_: string, ctx) {
      const secret = await ctx.step("secret", () => "plain");
      await ctx.sleep("pause", "10s");
      return secret;
    },
  });
  const old = await world.app([flow], withKeys(KEY_A));
  const { id } = await flow.delay("x".repeat(9_000));
  const rotated = await world.app([flow], withKeys(KEY_B, KEY_A));
  const stop = await work(world, rotated);
  await world.clock.advance(1_000);
  await stop();
  await work(world, old);
  await world.clock.advance(15_000);
  expect((await old.tasks.why(id)).reasons[0]?.code).toBe("key-missing");

  await work(world, rotated);
  await world.until(async () => (await rotated.tasks.get(id))?.state === "succeeded");
  expect(await rotated.tasks.get(id)).toMatchObject({ result: "plain" });
});

test("plain, then encrypted, then rotated: a step keeps its id, and a retry its steps", {
  tags: "long",
}, async () => {
  await using world = createWorld();
  await useFirstLayout(world.store);
  const [ids, charge] = [new Set<string>(), vi.fn(() => "paid")];
  const order = defineTask({
    name: "order",
    async run(_: { card: string }, ctx) {
      await ctx.step("charge", charge);
      await ctx.step("ship", ({ id }) => {
        ctx.log("shipping");
        throw new Error(`no truck for ${ids.add(id).size}`);
      });
    },
  });
  for (const options of [{}, withKeys(KEY_A), ...Array(4).fill(withKeys(KEY_B, KEY_A))]) {
    const app = await world.app([order], options);
    const handle = await order.delay({ card: "4242" }, { id: "o" });
    if (!handle.created) await handle.retry({ input: { card: "4242" } });
    const stop = await work(world, app);
    await expect(world.drive(handle.result())).rejects.toThrow("no truck for 1");
    expect((await handle.log()).lines).toHaveLength((await handle.state()).generation);
    await stop();
    await world.drive(upgradeLayout(world.store, world));
  }
  expect(charge).toHaveBeenCalledTimes(1);
  expect(await stored(world, "task/o#spec")).not.toContain('"4242"');
});

test("a failing encoder holds the result, and holds up no other tenant", async () => {
  await using world = createWorld();
  let isDown = false;
  const encode: Codec["encode"] = async (plain, task) => {
    if (isDown && task.tags.includes("a")) throw new Error("KMS is down");
    return AES.encode(plain, task);
  };
  const { run, echo } = echoTask();
  const app = await world.app([echo], { codec: { ...AES, encode } });
  const [a, b] = [await echo.delay(1, { tags: ["a"] }), await echo.delay(2, { tags: ["b"] })];
  isDown = true;
  await work(world, app);
  expect(await world.drive(b.result({ timeout: "1s" }))).toBe(2);
  const refused = world.drive(echo.delay(3, { tags: ["a"] }));
  await expect(refused).rejects.toMatchObject({ code: "STORE_UNAVAILABLE", applied: "no" });
  await expect(refused).rejects.toThrow("KMS is down");
  await world.clock.advance(120_000);
  expect((await a.state()).state).toBe("running");

  const waited = echo.delay(4, { tags: ["a"], in: "1h" });
  await world.clock.advance(3_000);
  isDown = false;
  expect((await world.drive(waited)).created).toBe(true);
  expect(await world.drive(a.result())).toBe(1);
  expect(run).toHaveBeenCalledTimes(2);
});

test("erasing a tenant whose key is gone frees the worker that holds its results", async () => {
  await using world = createWorld();
  let isGone = false;
  const encode: Codec["encode"] = (plain, task) =>
    isGone && task.tags.includes("a")
      ? Promise.reject(new Error("no key"))
      : AES.encode(plain, task);
  const job = defineTask({
    name: "job",
    run: (n: number, ctx) => (n < 2 ? n : ctx.step("s", () => n)),
  });
  const app = await world.app([job], { codec: { ...AES, encode } });
  await job.delayMany([0, 1, 2, 3], { tags: ["a"] });
  isGone = true;
  const worker = app.createWorker({ concurrency: 2 });
  await world.drive(worker.start());
  await world.until(() => worker.running === 4);
  expect(await world.drive(app.erase({ tag: "a" }))).toMatchObject({ complete: true });
  await world.until(() => worker.running === 0);
  expect(await world.drive((await job.delay(5)).result())).toBe(5);
});

test.each(["remove", "retry"])("undos without their key can be given up, then %s", async (next) => {
  await using world = createWorld();
  let isGone = false;
  const keys = () => (isGone ? Promise.reject(new Error("no key")) : Promise.resolve(AES));
  const codec: Codec = {
    encode: async (...given) => (await keys()).encode(...given),
    decode: async (...given) => (await keys()).decode(...given),
  };
  const undo = vi.fn();
  const saga = defineTask({
    name: "saga",
    run: (_: number, ctx) => ctx.step("book", () => 1, { undo }).then(() => ctx.waitFor(go)),
  });
  const app = await world.app([saga], { codec });
  await work(world, app);
  const handle = await saga.delay(1, { tags: ["a"] });
  await world.until(async () => (await handle.state()).state === "scheduled");
  isGone = true;
  const left = async () => (await world.drive(app.erase({ tag: "a" }))).left.map((it) => it.reason);
  expect(await left()).toEqual(["key-missing"]);
  expect(await world.drive(handle.cancel())).toMatchObject({ outcome: "already-requested" });
  await world.drive(handle.cancel({ grace: 0 }));
  expect(await handle.state()).toMatchObject({ state: "failed", error: { code: "UNDO_FAILED" } });
  expect(await left()).toEqual(["undo-failed"]);
  isGone = next === "remove";
  await world.drive<unknown>(isGone ? app.tasks.remove(handle.id) : handle.retry());
  expect(await left()).toEqual([]);
  expect(undo).toHaveBeenCalledTimes(isGone ? 0 : 1);
});

test("pausing and resuming moves a schedule to the new key", async () => {
  await using world = createWorld();
  const old = await world.app([], withKeys(KEY_A));
  await old.schedules.create("daily", { task: "echo", input: "x", every: "1d" });
  const { schedules } = await world.app([], withKeys(KEY_B, KEY_A));
  await schedules.pause("daily");
  await schedules.resume("daily");
  const next = await world.app([], withKeys(KEY_B));
  expect(await next.schedules.get("daily")).toMatchObject({ input: "x" });
});

test("the clock of testApp stands still while a key service answers", async () => {
  const codec: Codec = {
    encode: (...given) => setTimeout(20, AES.encode(...given)),
    decode: (...given) => setTimeout(20, AES.decode(...given)),
  } as Codec;
  const flow = defineTask({
    name: "flow",
    run: (n: number, ctx) => ctx.sleep("wait", "1d").then(() => ctx.step("add", () => n + 1)),
  });
  await using t = await testApp({ tasks: [flow], codec });
  const handle = await flow.delay(1);
  await t.skip("1d");
  expect(await handle.state()).toMatchObject({ state: "succeeded", result: 2 });
});

test("a codec that never answers, or returns no bytes, is named", async () => {
  await using world = createWorld();
  const enqueueWith = async (encode: () => unknown) => {
    const app = await world.app([], { codec: { ...AES, encode } as Codec });
    return world.drive(app.tasks.enqueue("job", 1));
  };
  await expect(enqueueWith(() => new Promise(() => {}))).rejects.toThrow(/did not answer within/);
  await expect(enqueueWith(() => "text")).rejects.toThrow(/must return a Uint8Array/);
});

test("every value is encoded for its own task, also after its id was reused", async () => {
  await using world = createWorld();
  const seen = new Set<string>();
  const encode: Codec["encode"] = (plain, task) => {
    seen.add(`${task.name} ${task.tags} ${/acme|initech/.exec(String(plain))}`);
    return AES.encode(plain, task);
  };
  const { echo } = echoTask();
  const flow = defineTask({
    name: "flow",
    tags: (tenant: string) => [tenant],
    async run(tenant: string, ctx) {
      ctx.log(tenant);
      return ctx.run(echo, await ctx.waitFor(go));
    },
  });
  const app = await world.app([flow, echo], { codec: { ...AES, encode } });
  await work(world, app);
  for (const tenant of ["acme", "initech"]) {
    const handle = await flow.delay(tenant, { id: "same" });
    await handle.signal(go, tenant);
    expect(await world.drive(handle.result())).toBe(tenant);
    await world.drive(app.tasks.remove("same"));
  }
  const expected = ["echo", "flow"].flatMap((name) => [
    `${name} acme acme`,
    `${name} initech initech`,
  ]);
  // A child also has the digest of its parent's input, which names no tenant.
  const digests = ["echo acme null", "echo initech null"];
  expect([...seen].sort()).toEqual([...expected, ...digests].sort());
});

test("a step whose answer was lost in a long outage is recognised as recorded", async () => {
  await using world = createWorld();
  const step = vi.fn(() => "once");
  const flow = defineTask({
    name: "flow",
    run: (_: undefined, ctx) => ctx.step("one", () => 1).then(() => ctx.step("two", step)),
  });
  const troubled = new TroubledStore(world.storage.open());
  troubled.trouble = (parts) => {
    if (!writtenKeys(parts).includes("step/f#two")) return undefined;
    troubled.trouble = undefined;
    return { at: "after", error: new StoreUnavailableError("No answer.", "unknown") };
  };
  const store = createResolvingStore(troubled, { ...world, budgetMs: 0 });
  await work(world, await world.app([flow], { store, ...withKeys(KEY_A) }));
  const handle = await flow.delay(undefined, { id: "f" });
  expect(await world.drive(handle.result({ timeout: "1s" }))).toBe("once");
  const takes = troubled.commits
    .flatMap(writtenKeys)
    .filter((key) => key.startsWith("ready/default"));
  expect([troubled.trouble, step.mock.calls.length, takes]).toEqual([undefined, 1, []]);
});

test("without the key, an app shows, groups, cancels and retries, but adds no data", async () => {
  await using world = createWorld();
  const fail = defineTask({
    name: "fail",
    run(message: string, ctx) {
      ctx.log(message);
      throw Object.assign(new TypeError(message), { code: "E_NO" });
    },
  });
  const app = await world.app([fail], withKeys(KEY_A));
  const handles = await fail.delayMany(["order 1 is late", "order 22 is late", "no disk"]);
  const stop = await work(world, app);
  await world.drive(Promise.all(handles.map((handle) => handle.settle())));
  await stop();
  const { tasks } = await world.app();
  const { id } = handles[0] as { id: string };
  const error = { name: "TypeError", code: "E_NO", message: expect.stringMatching(/^encrypted/) };
  expect(await tasks.get(id)).toMatchObject({ encrypted: true, input: "encrypted", error });
  expect((await tasks.log(id)).lines).toMatchObject([{ text: "encrypted" }]);
  const { items } = await tasks.failed();
  expect(items.map((letter) => letter.error)).toEqual([error, error, error]);
  expect(new Set(items.map((letter) => letter.error.message)).size).toBe(2);

  const refusal = { code: "DECODE_FAILED" };
  await expect(tasks.retry(id, { input: "plain" })).rejects.toMatchObject(refusal);
  await expect(tasks.resolve(id, { result: "plain" })).rejects.toMatchObject(refusal);
  await tasks.retry(id);
  await expect(tasks.edit(id, { input: "plain" })).rejects.toMatchObject(refusal);
  await expect(tasks.signal(id, go, "plain")).rejects.toMatchObject(refusal);
  await expect(tasks.take(id)).rejects.toMatchObject(refusal);
  await tasks.cancel(id);
  await tasks.retry(id);
  await work(world, app);
  await expect(world.drive(app.tasks.handle(id).result())).rejects.toThrow("order 1 is late");
  const attempts = (await app.tasks.get(id))?.attempts.map((attempt) => attempt.error?.message);
  expect(attempts).toEqual(["order 1 is late", "order 1 is late"]);
});

test("a tampered input pauses its task, and a tampered result rejects", async () => {
  await using world = createWorld();
  const { run, echo } = echoTask();
  const app = await world.app([echo], withKeys(KEY_A));
  const tamper = async (key: string) => {
    const flip = (letter: string) => (letter === "A" ? "B" : "A");
    const text = (await stored(world, key)).replace(/(?<=encoded":".{30})./, flip);
    await world.store.commit([{ guards: [], writes: [put(key, Buffer.from(text))] }]);
  };
  await echo.delay("x".repeat(9_000), { id: "input" });
  await tamper("task/input#spec");
  await work(world, app);
  expect(await pausedFor(world, app, "input")).toMatch(/tampered/);
  expect(run).not.toHaveBeenCalled();
  await world.drive((await echo.delay("x", { id: "result" })).result());
  await tamper("task/result#state");
  await expect(world.drive(app.tasks.handle("result").result())).rejects.toThrow(/tampered/);
});

test("a rollout decodes first, and then also encrypts the schedules from before", async () => {
  await using world = createWorld();
  const { run, echo } = echoTask();
  const first = await world.app([echo], { codec: encrypt({ keys: [KEY_A], decodeOnly: true }) });
  await first.schedules.create("s", { task: echo, input: "from before", every: "1m" });
  expect(await stored(world, "schedule/s")).toContain("from before");
  (await world.app([], withKeys(KEY_A))).createBeat().start();
  await world.clock.advance(1_000);
  await work(world, first);
  await world.until(() => run.mock.calls.length === 2);
  expect(run.mock.calls.map(([input]) => input)).toEqual(["from before", "from before"]);
  expect(await stored(world, "schedule/s")).not.toContain("from before");
});

test("the payload limit counts plain bytes, and the largest fits beside a full log", async () => {
  await using world = createWorld();
  const full = defineTask({
    name: "full",
    run(input: string, ctx) {
      for (let line = 0; line < 50; line += 1) ctx.log("x".repeat(4_000));
      ctx.progress(1, "x".repeat(16_000));
      return input;
    },
  });
  await work(world, await world.app([full], { ...withKeys(KEY_A), payloadBytesMax: "700KiB" }));
  const largest = "x".repeat(700 * 1_024 - 2);
  expect(await world.drive((await full.delay(largest)).result())).toHaveLength(largest.length);
  await expect(full.delay(`${largest}x`)).rejects.toMatchObject({ code: "PAYLOAD_TOO_LARGE" });
  const tooLarge = world.app([], { ...withKeys(KEY_A), payloadBytesMax: "1MiB" });
  await expect(tooLarge).rejects.toThrow(/payloadBytesMax must be at most 700 KiB with a codec/);
});

test("no input passes for an envelope, and no key for a codec", async () => {
  await using world = createWorld();
  const { tasks } = await world.app([], withKeys(KEY_A));
  await tasks.enqueue("job", "of another tenant", { id: "a" });
  const { input } = JSON.parse(await stored(world, "task/a#spec"));
  await expect(tasks.enqueue("job", input)).rejects.toThrow(/reserved name/);
  await expect(createApp({ codec: KEY_A as never })).rejects.toThrow(/decode; got a string\./);
});

test.each([
  ["without a codec", {}],
  ["with a codec", withKeys(KEY_A)],
])("closing an app %s completes the calls that were made before", async (_, options) => {
  const { echo } = echoTask();
  const app = await createApp({ store: "memory:", tasks: [echo], ...options });
  const calls = [echo.delay("x"), echo.delayMany(["y"]), app.tasks.enqueue("echo", "z")];
  const settled = await Promise.allSettled([...calls, app.close()]);
  expect(settled.filter(({ status }) => status === "rejected")).toEqual([]);
});

test("the first error of a child whose undo is retried stays encrypted", async () => {
  await using world = createWorld();
  const undo = () => Promise.reject(new Error("card 4242"));
  const child = defineTask({
    name: "child",
    async run(_: string, ctx) {
      await ctx.step("book", () => 1, { undo });
      throw new Error("no");
    },
  });
  // The index entry of a large task holds only some fields of its spec.
  const parent = defineTask({
    name: "parent",
    run: (_: undefined, ctx) => ctx.run(child, "x".repeat(9_000), { as: "c" }),
  });
  const app = await world.app([parent, child], withKeys(KEY_A));
  const stop = await work(world, app);
  await world.drive((await parent.delay(undefined, { id: "p" })).settle());
  await stop();
  await app.tasks.retry("p/c");
  expect(await stored(world, "task/p/c#spec")).toContain('"first"');
  const { entries } = await world.store.range({ start: " ", end: "\x7f" }, { limit: 1_000 });
  const plain = entries.filter(({ value }) => Buffer.from(value).includes("card 4242"));
  expect(plain.map(({ key }) => key)).toEqual([]);
});
