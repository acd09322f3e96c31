/** Incidents whose posts are followed by somebody who does not understand them. */
import { expect, test } from "vitest";
import { defineSchedule } from "../../../src/schedule/define-schedule.ts";
import type { TaskContext } from "../../../src/task/define/context.ts";
import { defineSignal } from "../../../src/task/define/signal.ts";
import { defineTask } from "../../../src/task/define/task.ts";
import { diagnose } from "../../support/diagnose.ts";
import { crashWorkers } from "./crashes.ts";
import { SHOP, startDeploys, UNRELATED } from "./deploys.ts";
import { failAfterHandling } from "./ended-cases.ts";
import { deploy, statesOf } from "./operating-step-kit.ts";
import { Stage } from "./stage.ts";

function orderOf(stage: Stage, before: (ctx: TaskContext) => unknown, step = "charge") {
  return defineTask({
    name: "order",
    queue: SHOP,
    async run(_: undefined, ctx: TaskContext) {
      await before(ctx);
      await ctx.step(step, () => stage.effect(ctx.id), { undo() {} });
      await ctx.sleep("packing", "3m");
    },
  });
}

/** Starts a process whose code has a schedule for each name. Each run records that name. */
function startScheduler(stage: Stage, release: string, names: string[], name = "shop") {
  const task = defineTask({ name: "digest", run: (input: string) => stage.effect(input) });
  const schedules = names.map((name) => defineSchedule({ name, task, input: name, every: "1h" }));
  return deploy(stage, [task], { release, queues: ["default"] }, { name, schedules });
}

test("on call: a renamed step is not charged twice", async () => {
  await using stage = new Stage();
  const release = await startDeploys(stage);
  await release([orderOf(stage, () => {})]);
  await stage.app.tasks.enqueue("order", undefined, { id: "a", queue: SHOP });
  await stage.skip("10s");
  await release([orderOf(stage, () => {}, "pay")]);
  await stage.skip("9m");
  await stage.followAlertsBlindly();
  expect(stage.effects).toEqual(["a"]);
  expect(stage.posts[0]).toContain('formerly: ["charge"]');
  const { reasons } = await stage.world.drive(stage.app.tasks.why("a"));
  expect(JSON.stringify([reasons, stage.posts])).not.toMatch(/accept|undo/);
});

test.each([
  ["step", (ctx: TaskContext) => ctx.step("check", () => true), ["succeeded"]],
  ["sleep", (ctx: TaskContext) => ctx.sleep("check", "3m"), ["scheduled"]],
])("on call: the advised deploys mend an added %s, while orders come", async (_, check, ofNew) => {
  await using stage = new Stage();
  const release = await startDeploys(stage);
  const enqueue = (id: string) => stage.app.tasks.enqueue("order", undefined, { id, queue: SHOP });
  await release([orderOf(stage, () => {})]);
  await enqueue("old");
  await stage.skip("10s");
  await release([orderOf(stage, check)]);
  await stage.skip("9m");
  await stage.followAlertsBlindly();
  expect(stage.posts[0]).toMatch(/or else guard the change.*remove its condition/s);
  await enqueue("new");
  await stage.skip("10s");
  await release([orderOf(stage, (ctx) => ctx.since("fraud") && check(ctx))]);
  await stage.skip("7m");
  expect(await statesOf(stage.app, ["old"])).toEqual(["succeeded"]);
  expect(await statesOf(stage.app, ["new"])).toEqual(ofNew);
  await release([orderOf(stage, (ctx) => (ctx.since("fraud") || true) && check(ctx))]);
  await stage.skip("4m");
  expect([await stage.stateOf("new"), stage.effects]).toEqual(["succeeded", ["old", "new"]]);
});

test("on call: the tries of paused workflows are no slowdown", async () => {
  await using stage = new Stage();
  const release = await startDeploys(stage);
  const enqueueTen = async () => {
    for (let n = 0; n < 10; n += 1) await stage.app.tasks.enqueue("order", null, { queue: SHOP });
  };
  await release([orderOf(stage, () => {})]);
  await enqueueTen();
  await stage.skip("2m");
  await enqueueTen();
  await stage.skip("2m");
  await release([orderOf(stage, () => {}, "pay")]);
  await stage.skip("9m");
  expect(stage.posts.join()).toContain("replay-failed");
  expect(stage.posts.join()).not.toContain("slowdown");
});

test("on call: a stopped schedule catches up when its worker returns", async () => {
  await using stage = new Stage();
  await stage.start([UNRELATED]);
  const declarer = await startScheduler(stage, "1", ["nightly"]);
  await startScheduler(stage, "1", []);
  await stage.skip("30s");
  await stage.world.drive(declarer.close());
  await stage.skip("61m");
  await stage.followAlertsBlindly();
  expect(stage.effects).toEqual([]);
  await startScheduler(stage, "1", ["nightly"]);
  await stage.skip("2m");
  expect(stage.effects).toEqual(["nightly"]);
  expect(stage.posts[0]).not.toContain("remove");
});

test.each([false, true])(
  "on call: what crashes workers is not retried (step: %s)",
  async (isStep) => {
    await using stage = new Stage();
    const host = await crashWorkers(stage, isStep);
    const starts = stage.effects.length;
    await stage.skip("17m");
    expect(stage.posts.at(-1)).toMatch(/RESOLVED.*still failed/s);
    await stage.followAlertsBlindly();
    expect(stage.effects).toHaveLength(starts);
    const step = `Task a may be crashing its workers, so check the log and memory of host ${host}`;
    expect(stage.posts.join()).toContain(step);
    expect(stage.posts.join()).not.toContain("etask tasks retry");
  },
);

test("on call: the command for an outage covers all orders, and accepts no warning", async () => {
  await using stage = new Stage();
  await failAfterHandling(stage, ["a", "b", "c"]);
  const before = [...stage.effects];
  stage.isBroken = false;
  await stage.followAlertsBlindly();
  expect(stage.effects).toEqual(before);
  expect(stage.posts[0]).toContain("Run: etask tasks retry --name order ");
});

test("on call: a task that is only slow is not cancelled", async () => {
  await using stage = new Stage();
  const run = (_: undefined, { signal }: TaskContext) => stage.world.clock.sleep(900_000, signal);
  const report = defineTask({ name: "report", run });
  await stage.start([report]);
  for (const id of ["a", "b"]) await report.delay(undefined, { id });
  await stage.skip("12m");
  await stage.followAlertsBlindly();
  await stage.skip("3m");
  expect(await statesOf(stage.app, ["a", "b"])).toEqual(["succeeded"]);
});

test("on call: why revives no task that was cancelled or has expired", async () => {
  await using stage = new Stage();
  const code = defineTask({ name: "code", run: () => stage.effect("sent") });
  const app = await stage.start([code]);
  await app.queues.pause("default");
  await code.delay(undefined, { id: "expired", expiresIn: "2s" });
  await code.delay(undefined, { id: "cancelled" });
  await app.tasks.cancel("cancelled");
  await stage.skip("10s");
  await app.queues.resume("default");
  for (const id of ["expired", "cancelled"])
    await stage.run((await stage.why(id, id)).remedy ?? "");
  expect(stage.effects).toEqual([]);
});

test.each([
  ["a command", "etask limits set api --starts 1/1m --by ann", "by ann"],
  ["a command for one key", "etask limits set api --key acme --starts 1/1m --by ann", "by ann"],
  ["a program", { starts: "1/1m" }, "by hand"],
  ["a program for one key", { key: "acme", starts: "1/1m" }, undefined],
  ["nobody, but raised", { starts: "3/1m", by: "ann" }, undefined],
])("on call: a backlog behind a limit that was lowered by %s", async (_, change, author) => {
  await using stage = new Stage();
  const limit = { across: "api", key: (customer: string) => customer, starts: "2/1m" } as const;
  const mail = defineTask({ name: "mail", limit, run: (_: string) => {} });
  const app = await stage.start([mail]);
  await (typeof change === "string" ? stage.run(change) : app.limits.set("api", change));
  await mail.delayMany(Array(40).fill("acme"));
  await stage.skip("4m");
  expect(stage.posts).toEqual([]);
  await stage.skip("3m");
  const post = expect.stringMatching(`limit api.*lowered from 2/1m ${author}`);
  expect(stage.posts).toEqual(author ? [post] : []);
  if (!author) return;
  const settings = await app.limits.settings("api");
  await stage.followAlertsBlindly();
  expect(await app.limits.settings("api")).toEqual(settings);
});

test("on call: a command records its user as the author of a limit's number", async () => {
  await using stage = new Stage();
  const app = await stage.start([defineTask({ name: "mail", limit: { running: 2 }, run() {} })]);
  await stage.run("etask limits set mail --running 1");
  expect((await app.limits.settings("mail"))?.setBy).toEqual({ "": expect.any(String) });
  await app.limits.set("mail", { running: 3 });
  expect((await app.limits.settings("mail"))?.setBy).toBeUndefined();
});

test.each([
  ["renamed", ["new"]],
  ["removed", []],
])(
  "on call: a missed worker that has a %s schedule is posted after 30 minutes",
  async (_, names) => {
    await using stage = new Stage();
    await stage.start([UNRELATED]);
    await startScheduler(stage, "1", ["old"]);
    await startScheduler(stage, "2", names);
    await stage.skip("29m");
    expect(stage.posts).toEqual([]);
    await stage.skip("3m");
    expect(stage.posts).toEqual([
      expect.stringMatching(/worker-outdated: release "1".*lacks: old/),
    ]);
    await stage.followAlertsBlindly();
    expect((await stage.app.schedules.get("old"))?.nextRun).toBeDefined();
  },
);

test.each([
  ["adds a schedule", ["old", "new"], "shop"],
  ["belongs to another app", ["new"], "admin"],
])("on call: nothing is posted beside a release that %s", async (_, names, app) => {
  await using stage = new Stage();
  await stage.start([UNRELATED]);
  await startScheduler(stage, "1", ["old"]);
  await stage.skip("1m");
  await startScheduler(stage, "2", names, app);
  await stage.skip("35m");
  expect(stage.posts).toEqual([]);
});

test.each([
  ["the same work", { input: "all", app: "shop" }, true],
  ["another input", { input: "europe", app: "shop" }, false],
  ["another app", { input: "all", app: "admin" }, false],
])("on call: workers without a release, and two schedules with %s", async (_, next, isPosted) => {
  await using stage = new Stage();
  const start = (name: string, { input, app }: typeof next) => {
    const task = defineTask({ name: "digest", run: (_: string) => {} });
    const schedules = [defineSchedule({ name, task, input, every: "1h" })];
    return deploy(stage, [task], { queues: ["default"] }, { name: app, schedules });
  };
  await stage.start([UNRELATED]);
  await start("old", { input: "all", app: "shop" });
  await stage.skip("5m");
  await start("new", next);
  await stage.skip("29m");
  expect(stage.posts).toEqual([]);
  await stage.skip("3m");
  const post = expect.stringMatching(/worker-outdated: schedules new and old do the same work/);
  expect(stage.posts).toEqual(isPosted ? [post] : []);
});

test("doctor: failures with different messages do not all get that of the newest", async () => {
  await using stage = new Stage();
  const run = (message: string) => Promise.reject(new Error(message));
  const [mail, sms] = [defineTask({ name: "mail", run }), defineTask({ name: "sms", run })];
  await stage.start([mail, sms]);
  await mail.delayMany(Array(30).fill("SMTP 421 try later"));
  await sms.delayMany(Array(3).fill("No credit"));
  await stage.skip("5s");
  await mail.delay("SMTP 550 no such user");
  await stage.skip("5s");
  const findings = await stage.world.drive(diagnose(stage.world.store, stage.world.clock));
  expect(findings.filter(({ code }) => code === "failed").map(({ cause }) => cause)).toEqual([
    "Different messages, such as Error: SMTP 550 no such user",
    "Error: No credit",
  ]);
});

test("on call: a healthy quarter of an hour with a deploy posts nothing", async () => {
  await using stage = new Stage();
  const release = await startDeploys(stage);
  const old = await startScheduler(stage, "1", ["daily"]);
  await release([orderOf(stage, () => {})]);
  for (let minute = 0; minute < 15; minute += 1) {
    await stage.app.tasks.enqueue("order", undefined, { queue: SHOP });
    if (minute === 5) {
      await startScheduler(stage, "2", ["daily", "weekly"]);
      await release([orderOf(stage, (ctx) => ctx.since("fraud") && ctx.step("check", () => {}))]);
    }
    if (minute === 8) await stage.world.drive(old.close());
    await stage.skip("1m");
  }
  expect([stage.posts, stage.effects.length >= 15]).toEqual([[], true]);
});

test("why: a race names all its signals, and suggests none of them", async () => {
  await using stage = new Stage();
  const [approved, refused] = [defineSignal("approved"), defineSignal("refused")];
  const order = defineTask({
    name: "order",
    warnAfter: "1m",
    run: (_: undefined, ctx: TaskContext) =>
      ctx.race({ yes: () => ctx.waitFor(approved), no: () => ctx.waitFor(refused) }),
  });
  await stage.start([order]);
  await order.delay(undefined, { id: "a" });
  await stage.skip("2m");
  expect(await stage.why("a")).toMatchObject({
    text: expect.stringContaining("signal approved, or signal refused"),
    remedy: "etask tasks tree a",
  });
  expect(stage.posts[0]).toContain('The signals "approved", "refused" have not arrived');
});

test("why: a step that has used its attempts is not called not retryable", async () => {
  await using stage = new Stage();
  const busy = () => Promise.reject(Object.assign(new Error("Busy."), { status: 503 }));
  const order = defineTask({
    name: "order",
    run: (_: undefined, ctx: TaskContext) => ctx.step("charge", busy, { retry: { attempts: 2 } }),
  });
  await stage.start([order]);
  await order.delay(undefined, { id: "a" });
  await stage.skip("1m");
  expect((await stage.why("a")).headline).toMatch(/because a step has failed$/);
});
