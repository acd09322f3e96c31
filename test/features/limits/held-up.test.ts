/** A full limit is explained by its holders, and is a finding only if they are stuck. */
import { expect, test } from "vitest";
import { because } from "../../../src/broker/why/reason.ts";
import { RULES } from "../../../src/broker/why/rules.ts";
import { advise } from "../../../src/diagnosis/finding.ts";
import { forAlerts } from "../../../src/diagnosis/gist.ts";
import { defineTask, snooze } from "../../../src/index.ts";
import { rpcTask } from "../../../src/kinds/rpc/index.ts";
import type { RegisteredTask } from "../../../src/task/define/task.ts";
import { diagnose } from "../../support/diagnose.ts";
import { createWorld, type World } from "../../support/world.ts";
import { createFleet } from "../fleets/virtual-fleet.ts";

const ROUTE = { name: "work", method: "work", agent: (node: string) => node };
const RETRY = { attempts: 50, backoff: "constant", delay: "15s", jitter: "none" } as const;

/** A rollout of `step` under the manual's limits. The first letter of a node is its rack. */
function rolloutOf(step: RegisteredTask) {
  const renew = defineTask({
    name: "renew",
    run: (node: string, ctx) => ctx.run(step as never, node as never),
    limit: [{ across: "rack", key: (node) => node.charAt(0), unfinished: 1 }, { unfinished: 2 }],
  });
  const rollout = defineTask({
    name: "rollout",
    run: async (nodes: string[], ctx) => void (await ctx.map(renew, nodes)),
  });
  return { rollout, tasks: [step, renew, rollout] };
}

async function open(world: World, tasks: readonly RegisteredTask[]) {
  const fleet = createFleet(world);
  const { app } = await fleet.startWorker(tasks);
  return {
    app,
    agent: (name: string) => fleet.startAgent(name, app.store, { methods: { work: () => null } }),
    pass: (ms: number) => world.drive(world.clock.sleep(ms)),
    found: () => world.drive(diagnose(app.store, world.clock, { see: forAlerts })),
    why: async (id: string) => (await world.drive(app.tasks.why(id))).reasons[0],
    [Symbol.asyncDispose]: () => fleet[Symbol.asyncDispose](),
  };
}

interface Trouble {
  readonly name: string;
  readonly step: () => RegisteredTask;
  readonly stage?: (scene: Awaited<ReturnType<typeof open>>) => Promise<unknown>;
  readonly says: RegExp;
  readonly remedy: RegExp;
  readonly cause: string;
}

const fail = () => Promise.reject(new Error("s3cret"));
const drain = (name: string): NonNullable<Trouble["stage"]> => {
  return async ({ app, agent }) => {
    await agent(name);
    await app.agents.drain(name);
  };
};

const TROUBLES: readonly Trouble[] = [
  {
    name: "a dead node",
    step: () => rpcTask<string>(ROUTE),
    stage: async ({ agent }) => (await agent("a1")).stop(),
    says: /agent a1, which has been offline/,
    remedy: /agents list/,
    cause: "nodes-down",
  },
  {
    name: "a drained node",
    step: () => rpcTask<string>(ROUTE),
    stage: drain("a1"),
    says: /agent a1, which is drained/,
    remedy: /agents resume a1/,
    cause: "nodes-drained",
  },
  {
    name: "a beforeCall beside a drained node",
    step: () => rpcTask<string>({ ...ROUTE, beforeCall: () => snooze("7s", "other nodes") }),
    stage: (scene) => scene.agent("a1").then(() => drain("c1")(scene)),
    says: /Meanwhile node c1 is drained/,
    remedy: /agents list/,
    cause: "calls-held-back",
  },
  {
    name: "a paused limit",
    step: () => defineTask({ name: "work", limit: { running: 5 }, run() {} }),
    stage: ({ app }) => app.limits.pause("work"),
    says: /limit work was paused/,
    remedy: /limits resume work/,
    cause: "limit-paused",
  },
  {
    name: "a paused queue",
    step: () => defineTask({ name: "work", queue: "other", run() {} }),
    stage: async ({ app }) => {
      await app.createWorker({ queues: ["other"] }).start();
      await app.queues.pause("other");
    },
    says: /queue other was paused/,
    remedy: /queues resume other/,
    cause: "paused",
  },
  {
    name: "a failing check",
    step: () => defineTask({ name: "work", retry: RETRY, run: fail }),
    says: /s3cret/,
    remedy: /tasks get r\/.*work/,
    cause: "retry-later",
  },
  {
    name: "a failing step",
    step: () => defineTask({ name: "work", retry: RETRY, run: (_, ctx) => ctx.step("ok", fail) }),
    says: /s3cret/,
    remedy: /tasks retry r\/.*work/,
    cause: "retry-later",
  },
];

test.for(TROUBLES)("held up: a rollout behind $name", async (trouble) => {
  await using world = createWorld();
  const { rollout, tasks } = rolloutOf(trouble.step());
  await using scene = await open(world, tasks);
  await world.drive(Promise.resolve(trouble.stage?.(scene)));
  await world.drive(rollout.delay(["a1", "a2", "a3"], { id: "r" }));
  await scene.pass(100_000);

  const findings = await scene.found();
  const limit = findings.find(({ code }) => code === "limit");
  expect(findings.find(({ key }) => key === limit?.causedBy)?.code).toBe(trouble.cause);
  expect(JSON.stringify(findings)).not.toMatch(/limits set|s3cret/);
  for (const id of ["r", limit?.task ?? ""]) {
    const { text, remedy } = await scene.why(id);
    expect(text).toMatch(trouble.says);
    expect(remedy).toMatch(trouble.remedy);
  }
});

test("held up: a stuck key is found behind an older line that moves", async () => {
  await using world = createWorld();
  const work = defineTask({
    name: "work",
    retry: RETRY,
    run: (node: string, ctx) => (node === "b1" ? fail() : ctx.sleep("reboot", "10m")),
  });
  const { rollout, tasks } = rolloutOf(work);
  await using scene = await open(world, tasks);
  await world.drive(scene.app.limits.set("renew", { unfinished: 5 }));
  await world.drive(rollout.delay(["a1", "a2", "b1", "b2"], { id: "r" }));
  await scene.pass(100_000);

  expect((await scene.why("r")).text).toMatch(/step renew\.00002, which is waiting .*s3cret/);
  const limit = (await scene.found()).find(({ code }) => code === "limit");
  expect(limit?.reason).toMatchObject({ stalled: true, limit: { name: "rack", key: "b" } });
});

test("held up: calls are still held back while their beforeCall runs", async () => {
  await using world = createWorld();
  const beforeCall = () => world.clock.sleep(3_000).then(() => snooze("2s", "other nodes"));
  const { rollout, tasks } = rolloutOf(rpcTask<string>({ ...ROUTE, beforeCall }));
  await using scene = await open(world, tasks);
  await scene.agent("a1");
  await world.drive((await scene.agent("c1")).stop());
  await world.drive(rollout.delay(["a1", "a2"], { id: "r" }));
  await scene.pass(40_000);
  for (let look = 0; look < 10; look += 1) {
    await scene.pass(610);
    const codes = (await scene.found()).map(({ code }) => code);
    expect(codes.toSorted()).toEqual(["calls-held-back", "limit", "nodes-down"]);
  }
});

test.for([
  [{ unfinished: 1 }, undefined, 60],
  [{ key: () => "acme", starts: "1/1d" }, undefined, 60],
  [{ starts: "10/1d", cost: () => 10 }, "2m", 2],
  [{ unfinished: 1 }, "90m", 90],
] as const)("a working limit %o with warnAfter %s: reported after %d minutes", async (row) => {
  const [limit, warnAfter, minutes] = row;
  await using world = createWorld();
  const task = defineTask({ name: "t", run: (_, ctx) => ctx.sleep("rest", "1d"), limit });
  await using scene = await open(world, [task]);
  await world.drive(task.delay(undefined));
  await world.drive(task.delay(undefined, { id: "next", ...(warnAfter && { warnAfter }) }));
  await world.clock.advance(minutes * 60_000 - 20_000);
  expect(await scene.found()).toEqual([]);
  expect(await scene.why("next")).toMatchObject({ limit: { more: {} } });
  await scene.pass(30_000);
  expect((await scene.found())[0]).toMatchObject({ code: "limit", command: "etask limits get t" });
});

test("a queue at its concurrency limit is no finding while it moves", async () => {
  await using world = createWorld();
  const task = defineTask({ name: "t", run: (_: number) => world.clock.sleep(20_000) });
  await using scene = await open(world, [task]);
  await world.drive(scene.app.queues.set("default", { concurrency: 1 }));
  await world.drive(task.delayMany(Array.from({ length: 30 }, (_, n) => n)));
  await scene.pass(410_000);
  expect(await scene.found()).toEqual([]);
});

test.for([
  ["its own handler", { replace: "always" }, false, /workers list/],
  ["the handler of its step", { replace: "always" }, true, /workers list/],
  ["a run that it repeats", { again: true }, false, /workers list/],
] as const)("stalled: a key that is blocked by %s is reported", async (row) => {
  const [, unique, isInStep, command] = row;
  await using world = createWorld();
  const hang = () => world.clock.sleep(600_000);
  const step = defineTask({ name: "step", timeout: "1s", run: hang });
  const index = defineTask({
    name: "index",
    ...(!isInStep && { timeout: "1s" }),
    unique: { key: () => "page", ...unique },
    run: (_: number, ctx) => (isInStep ? ctx.run(step) : hang()),
  });
  await using scene = await open(world, [index, step]);
  const first = await world.drive(index.delay(1));
  await (isInStep ? scene.pass(500) : world.drive(first.settle()));
  const { id } = await world.drive(index.delay(2));
  await scene.pass(90_000);

  const finding = (await scene.found()).find(({ task }) => task === id);
  expect(finding?.command).toMatch(command);
});

test("stalled: a blocked key is reported although its next task is always new", async () => {
  await using world = createWorld();
  const unique = { key: () => "page", replace: "always" } as const;
  const run = (_: number) => world.clock.sleep(600_000);
  const index = defineTask({ name: "index", timeout: "1s", unique, run });
  await using scene = await open(world, [index]);
  for (let version = 0; version < 12; version += 1) {
    await world.drive(index.delay(version));
    await scene.pass(5_000);
  }
  expect((await scene.found()).map(({ message }) => message).join()).toContain(
    "ignored its signal",
  );
});

test("one command cancels all handlers that hang with the permits of a limit", async () => {
  await using world = createWorld();
  const run = (_: number) => world.clock.sleep(3_600_000);
  const label = defineTask({ name: "label", limit: { running: 3 }, run });
  await using scene = await open(world, [label]);
  await world.drive(label.delayMany([1, 2, 3, 4]));
  await scene.pass(660_000);
  const hanging = (await scene.found()).find(({ code }) => code === "running-too-long");
  expect(hanging?.command).toMatch(/^etask tasks get \w+$/);
});

test("advice without a command ends with its hint", () => {
  expect(advise(RULES["retry-later"]?.step?.(), because("retry-later", "It waits"))).toMatchObject({
    advice: "Fix the cause, and the retries succeed.",
  });
});

test("alerts: deploys, a long rollout and a newsletter post nothing in half an hour", async () => {
  await using world = createWorld();
  const reboot = defineTask({ name: "reboot", run: (_, ctx) => ctx.sleep("boot", "3m") });
  const { rollout, tasks } = rolloutOf(reboot);
  let sent = 0;
  const mail = defineTask({
    name: "mail",
    limit: { starts: "6/1m" },
    run: async (_: number) => {
      await world.clock.sleep(4_000);
      sent += 1;
    },
  });
  const posts: string[] = [];
  const alerts = { send: ({ text }: { text: string }) => void posts.push(text) };
  const deploy = async () => {
    const app = await world.app([...tasks, mail], { alerts });
    await world.drive(app.createWorker({ concurrency: 2 }).start());
    return app;
  };
  let app = await deploy();
  const producer = await world.app([...tasks, mail]);
  const nodes = Array.from({ length: 24 }, (_, n) => `${"ab"[n % 2]}${n}`);
  await world.drive(producer.tasks.enqueue(rollout.name, nodes, { id: "r" }));
  await world.drive(mail.delayMany(Array.from({ length: 200 }, (_, n) => n)));
  for (let round = 0; round < 3; round += 1) {
    await world.drive(world.clock.sleep(600_000));
    const old = app;
    app = await deploy();
    await world.drive(old.close());
  }

  expect(posts).toEqual([]);
  expect(sent).toBeGreaterThan(150);
  expect((await world.drive(app.tasks.why("r"))).state).toBe("scheduled");
});
