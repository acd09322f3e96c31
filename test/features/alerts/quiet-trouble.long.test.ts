/** Trouble that no waiting task shows is an alert within a minute. Deploys are none. */
import { expect, test, vi } from "vitest";
import { type Codec, encrypt } from "../../../src/codec/index.ts";
import { defineSignal, defineTask } from "../../../src/index.ts";
import { HttpClient, loadUndici } from "../../../src/kinds/http/http-client.ts";
import { Agent } from "../../../src/kinds/rpc/agent.ts";
import { resolveAgentOptions } from "../../../src/kinds/rpc/agent-options.ts";
import type { LeaseId } from "../../../src/store/store.ts";
import { nodeKey } from "../../../src/task/keys/node-keys.ts";
import { agentKey, restartWrite } from "../../../src/task/read/live-agents.ts";
import { decodeNode } from "../../../src/task/records/process-records.ts";
import { diagnose } from "../../support/diagnose.ts";
import { TroubledStore } from "../../support/troubled-store.ts";
import { createWorld, type World } from "../../support/world.ts";
import { KEY_A } from "../encryption/keys.ts";
import { startReceiver } from "./receiver.ts";

const paid = defineSignal("paid");
const mail = () => defineTask({ name: "mail", run: (_: number) => {} });
const numbers = (length: number) => Array.from({ length }, (_, n) => n);

async function setup() {
  const world = createWorld();
  const hook = await startReceiver();
  await loadUndici();
  const requests = vi.spyOn(HttpClient.prototype, "send");
  const watcher = await world.app([defineTask({ name: "other", queue: "other", run() {} })], {
    alerts: hook.alerts,
  });
  await world.drive(watcher.createWorker({ queues: ["other"] }).start());
  const found = () => world.drive(diagnose(world.store, world.clock));
  /** Time stands still during requests. */
  const pass = async (seconds: number) => {
    for (let left = seconds; left > 0; left -= 1) {
      await world.clock.advance(1_000);
      await vi.dynamicImportSettled();
      await Promise.allSettled(requests.mock.results.map(({ value }) => value));
    }
  };
  const staysQuiet = async (seconds: number) => {
    for (let left = seconds; left > 0; left -= 5) {
      await pass(5);
      expect([await found(), hook.told()]).toEqual([[], []]);
    }
  };
  const worker = async (...given: Parameters<World["app"]>) => {
    const started = (await world.app(...given)).createWorker({ awake: 0, concurrency: 2 });
    await world.drive(started.start());
    return started;
  };
  return {
    ...{ world, hook, app: watcher, found, pass, staysQuiet, worker },
    [Symbol.asyncDispose]: async () => {
      requests.mockRestore();
      await world[Symbol.asyncDispose]();
      hook[Symbol.dispose]();
    },
  };
}

test.each(["sleeps", "waits for a signal", "is delayed"])("a renamed task that %s", async (how) => {
  await using t = await setup();
  const trial = defineTask({
    name: "trial",
    async run(_: number, ctx) {
      await (how === "sleeps" ? ctx.sleep("wait", "14d") : ctx.waitFor(paid));
    },
  });
  const old = await t.worker([trial]);
  const { id } = await trial.delay(0, how === "is delayed" ? { in: "1d" } : {});
  await t.staysQuiet(70);
  await t.worker([mail()]);
  await t.world.drive(old.stop());
  await t.pass(60);
  expect(t.hook.told()).toEqual(["warning cannot-resume"]);
  expect(t.hook.posts[0]?.text).toContain("worker on queue default knows the task type trial");
  expect(await t.found()).toMatchObject([{ code: "cannot-resume", task: id, queue: "default" }]);
  expect((await t.app.tasks.why(id)).reasons.map(({ code }) => code)).toContain("unknown-kind");
});

test.each([
  ["behind a crowd", "3h"],
  ["between two crowds", "130m"],
  ["behind all crowds", "40d"],
])("a rare type %s is found, with bounded reads", async (_, due) => {
  await using world = createWorld();
  const task = mail();
  const app = await world.app([task]);
  await world.drive(app.createWorker().start());
  for (const minutes of [120, 140, 30 * 1_440]) {
    for (const ms of numbers(10)) {
      await world.drive(task.delayMany(numbers(150), { in: minutes * 60_000 + 100 * ms }));
    }
  }
  await app.tasks.enqueue("rare", 0, { in: due as "3h" });
  await world.clock.advance(31_000);
  const store = new TroubledStore(world.store);
  expect(await diagnose(store, world.clock)).toMatchObject([{ key: "cannot-resume rare" }]);
  expect(store.entriesRead).toBeLessThan(3_000);
});

test("a rolling deploy, a restart, a new type and a queue without workers are no finding", async () => {
  await using t = await setup();
  const trial = () =>
    defineTask({ name: "trial", run: (_: number, ctx) => ctx.sleep("wait", "14d") });
  const first = await t.worker([trial()]);
  await t.app.tasks.enqueue("trial", 0);
  await t.app.tasks.enqueue("report", 0, { queue: "scaled-to-zero", in: "1d" });
  await t.staysQuiet(70);
  await t.app.tasks.enqueue("mail", 0, { in: "1h" });
  await t.staysQuiet(25);
  const second = await t.worker([trial(), mail()]);
  await t.staysQuiet(40);
  await t.world.drive(first.stop());
  await t.world.drive(second.stop());
  await t.worker([mail()]);
  await t.staysQuiet(25);
  await t.worker([trial()]);
  await t.staysQuiet(40);
});

test("tasks for app.tasks.take are no finding", async () => {
  await using t = await setup();
  const { id } = await t.app.tasks.enqueue("manual", 0);
  await t.world.drive(t.app.tasks.take(id));
  await t.worker([mail()]);
  await t.app.tasks.enqueue("manual", 1, { in: "1h" });
  await t.staysQuiet(60);
});

test.each(["a step", "a task"])("%s whose tenant's key is missing", async (what) => {
  await using t = await setup();
  const aes = encrypt({ keys: [KEY_A] });
  let isGone = false;
  const encode: Codec["encode"] = async (plain, task) => {
    if (isGone && task.tags.includes("tenant:a")) throw new Error("no key");
    return aes.encode(plain, task);
  };
  const work = () => t.world.clock.sleep(1_000).then(() => "secret");
  const job = defineTask({
    name: "job",
    run: (_: number, ctx) => (what === "a step" ? ctx.step("work", work) : work()),
  });
  await t.worker([job], { codec: { ...aes, encode } });
  const enqueue = (tag: string) => t.world.drive(job.delay(0, { tags: [tag] }));
  await enqueue("tenant:a");
  isGone = true;
  await t.staysQuiet(5);
  isGone = false;
  await t.staysQuiet(30);

  const { id } = await enqueue("tenant:a");
  isGone = true;
  await enqueue("tenant:b");
  await t.pass(40);
  expect(t.hook.told()).toEqual(["error key-holds-slots"]);
  const message = expect.stringContaining("1 running task (job; tags: tenant:a)");
  expect(await t.found()).toMatchObject([{ code: "key-holds-slots", task: id, message }]);
  expect((await t.app.tasks.why(id)).reasons[0].code).toBe("key-missing");
  if (what === "a step") {
    isGone = false;
    await enqueue("tenant:a");
    isGone = true;
    await enqueue("tenant:b");
    await t.pass(310);
    const [cause, waiting] = await t.found();
    expect(waiting).toMatchObject({ code: "places-taken", causedBy: cause?.key });
    expect(waiting?.advice).toBeUndefined();
  }
  isGone = false;
  await t.pass(5);
  expect(await t.found()).toEqual([]);
});

test("a workflow that cannot decode a signal while a step works", async () => {
  await using t = await setup();
  const aes = encrypt({ keys: [KEY_A] });
  let isGone = false;
  const decode: Codec["decode"] = async (...given) => {
    if (isGone) throw new Error("no key");
    return aes.decode(...given);
  };
  const approved = defineSignal<string>("approved");
  const work = () => t.world.clock.sleep(120_000);
  const job = () =>
    defineTask({
      name: "job",
      run: (_: number, ctx) => Promise.all([ctx.step("work", work), ctx.waitFor(approved)]),
    });
  await t.worker([job()], { codec: { ...aes, decode } });
  const sender = await t.world.app([job()], { codec: aes });
  const { id } = await t.world.drive(sender.tasks.enqueue("job", 0));
  await t.pass(2);
  isGone = true;
  await t.world.drive(sender.tasks.signal(id, approved, "secret"));
  await t.pass(45);
  expect(t.hook.told()).toEqual(["error key-holds-slots"]);
  isGone = false;
  await t.pass(25);
  expect(await t.found()).toEqual([]);
});

/** Starts an agent without a network. A killed one leaves its key to expire. */
async function startAgent(world: World, name: string) {
  const { clock, random } = world;
  const store = new TroubledStore(world.storage.open());
  const given = { store, name, methods: { work() {} }, clock, random, idle: false as const };
  const refuse = () => {
    throw new Error("There is no network.");
  };
  const dial = () => ({ makeUnaryRequest: refuse, close() {} }) as never;
  const agent = new Agent(resolveAgentOptions(given), store, dial);
  await world.drive(agent.start(async () => ({ address: "127.0.0.1:1", close: async () => {} })));
  const stop = (isKilled = false) => {
    store.away = isKilled;
    return world.drive(agent.stop());
  };
  return { stop };
}

test.each(["stopped", "killed"])("an agent that is %s again and again", async (how) => {
  await using t = await setup();
  let agent = await startAgent(t.world, "n1");
  const restart = async (times: number) => {
    for (const _ of numbers(times)) {
      await agent.stop(how === "killed");
      agent = await startAgent(t.world, "n1");
      await t.pass(how === "killed" ? 6 : 10);
    }
  };
  await restart(5);
  expect(t.hook.told()).toEqual(["warning agent-restarting"]);
  expect(t.hook.posts[0]?.text).toContain("node n1 keeps restarting");
  await restart(8);
  const entry = await t.world.store.get(nodeKey("n1"));
  expect(entry && decodeNode(entry.value).restarts).toHaveLength(10);
  expect(await t.found()).toMatchObject([{ command: "etask agents drain n1" }]);
  await t.pass(120);
  expect(await t.found()).toEqual([]);
  await agent.stop();
});

test("restarts by tasks, two by hand and lost leases are no finding", async () => {
  await using t = await setup();
  let agent = await startAgent(t.world, "n1");
  for (const by of ["task", "hand", "task", "hand", "task"]) {
    const promise = { method: "work", edition: "", by: t.world.clock.now() + 60_000 };
    const writes = by === "task" ? [restartWrite("n1", "reboot", promise)] : [];
    if (writes[0]) await t.world.store.commit([{ guards: [], writes }]);
    await agent.stop();
    agent = await startAgent(t.world, "n1");
    await t.staysQuiet(10);
    const before = await t.world.store.get(agentKey("n1"));
    await t.world.store.revoke(before?.lease as LeaseId);
    await t.world.until(async () => (await t.world.store.get(agentKey("n1"))) !== undefined);
  }
  await t.staysQuiet(30);
  await agent.stop();
});
