/** Where the time of a task went, and who has done what to it. */
import { expect, test } from "vitest";
import { createApp, defineSignal, defineTask, snooze } from "../../../src/index.ts";
import { prefixRange } from "../../../src/store/range.ts";
import { tryViews } from "../../../src/task/steps/step-tries.ts";
import { createWorld } from "../../support/world.ts";
import { makeSandbox } from "../cli/command.ts";
import { withinAt } from "../cli/within.ts";

const retry = { attempts: 3, backoff: "constant", delay: "10s" } as const;
const failsBefore =
  (last: number) =>
  ({ attempt }: { attempt: number }) => {
    if (attempt < last) throw new Error(`no ${attempt}`);
  };
const seconds = (from?: Date, to?: Date) => Math.round((Number(to) - Number(from)) / 1_000);

test("tries: a step and a child show each one, and a workflow its first start", async () => {
  await using world = createWorld();
  const child = defineTask({ name: "child", retry, run: (_, ctx) => failsBefore(3)(ctx) });
  let polls = 0;
  const flow = defineTask({
    name: "flow",
    async run(_, ctx) {
      await ctx.step("own", failsBefore(3), { retry });
      await ctx.run(child, undefined);
      await ctx.step("poll", () => (polls++ < 2 ? snooze("10s") : 1));
    },
  });
  const app = await world.app([flow, child]);
  const handle = await flow.delay(undefined, { in: "2s" });
  await world.clock.advance(7_000);
  await app.createWorker({ awake: 0 }).start();
  await world.drive(handle.result());
  const { task, steps = [], queuedAt, startedAt } = (await app.tasks.tree(handle.id)) ?? {};
  expect(seconds(queuedAt, startedAt)).toBe(5);
  expect(task).toMatchObject({ snoozed: 0, firstStartedAt: startedAt, attempts: [{ startedAt }] });
  expect(steps.map(({ at, endedAt }) => seconds(at, endedAt))).toEqual([20, 20, 20]);
  for (const tries of [steps[0]?.tries, steps[1]?.tasks[0]?.task.attempts]) {
    expect(
      tries?.map((each) => [
        each.error?.message ?? each.outcome,
        each.retryAt && seconds(each.endedAt, each.retryAt),
      ]),
    ).toEqual([
      ["no 1", 10],
      ["no 2", 10],
      ["succeeded", undefined],
    ]);
  }
});

test("tries: of 1,000 the first and the last stay, across a retry and a resolve", {
  tags: "long",
}, async () => {
  await using world = createWorld();
  const often = { retry: { ...retry, attempts: 500, delay: 1 } };
  const flow = defineTask({
    name: "flow",
    run: (_, ctx) => ctx.step("own", failsBefore(Infinity), often),
  });
  const app = await world.app([flow]);
  await app.createWorker().start();
  const handle = await flow.delay(undefined, { id: "f" });
  await world.drive(handle.settle());
  await world.drive((await handle.retry()).settle());
  await app.tasks.resolve("f", { step: "own", result: null, by: "ops" });
  const tries = (await app.tasks.tree("f"))?.steps[0]?.tries;
  expect(tries?.map(({ attempt }) => attempt).join()).toBe(
    "1,992,993,994,995,996,997,998,999,1000",
  );
  expect((await app.tasks.actions("f")).actions).toMatchObject([
    { action: "resolve", detail: "own", by: "ops" },
  ]);
});

test("tries: a record of 0.3.0 shows its last one", () => {
  const error = { name: "Error", message: "no" };
  expect(tryViews({ at: 9, since: 5, done: 1, tries: 3, error })).toMatchObject([
    { attempt: 3, startedAt: new Date(5), endedAt: new Date(9), error },
  ]);
  expect(tryViews({ at: 9, tries: 2, until: 20, failure: error })).toMatchObject([
    { attempt: 2, retryAt: new Date(20), error },
  ]);
});

test("actions: each is in the commit of its effect, is bounded, and goes with the task", {
  tags: "long",
}, async () => {
  await using world = createWorld();
  const app = await world.app([defineTask({ name: "other", queue: "other", run: () => {} })]);
  const { tasks, store } = app;
  const stored = async () => (await store.range(prefixRange("action/"))).entries;
  const [by, go] = ["ops", defineSignal<number>("go")];
  await tasks.enqueue("x", 1, { id: "a" });
  await tasks.signal("a", go, 0);
  expect(await stored()).toEqual([]);
  const revisions = [
    await tasks.edit("a", { input: "secret", priority: 9, by }),
    (await tasks.cancel("a", { by, reason: "a mistake" })).revision,
  ];
  await tasks.cancel("a", { by });
  await tasks.retry("a", { by, dryRun: true });
  revisions.push((await tasks.retry("a", { reason: "it was none" })).revision);
  revisions.push(await tasks.signal("a", go, 1, { by, id: "once" }));
  await tasks.signal("a", go, 1, { by, id: "once" });
  expect((await stored()).map((each) => each.modRevision).sort()).toEqual(revisions.sort());

  await world.drive(
    Promise.all(Array.from({ length: 300 }, () => tasks.signal("a", go, 2, { by }))),
  );
  const { actions, dropped } = await tasks.actions("a");
  expect([actions.length, dropped, (await stored()).length]).toEqual([53, 251, 53]);
  expect(actions.slice(0, 4)).toMatchObject([
    { action: "edit", by, detail: "new input, priority 9" },
    { action: "cancel", by, reason: "a mistake" },
    { action: "retry", reason: "it was none" },
    { action: "signal", detail: "go" },
  ]);
  await tasks.remove("a");
  await tasks.enqueue("x", 1, { id: "a" });
  expect(await tasks.actions("a")).toEqual({ actions: [], dropped: 0 });
  await app.createWorker().start();
  await world.until(async () => (await stored()).length === 0);
});

test("actions: commands record the system's user, also for many tasks", {
  tags: "long",
}, async () => {
  await using sandbox = await makeSandbox();
  await sandbox.within((app) => app.tasks.enqueue("x", 1, { id: "a" }));
  const run = (line: string) => withinAt(sandbox.store, "tasks", ...line.split(" "));
  for (const line of [
    "edit --all --priority 1 --reason late",
    "signal a go --by ops",
    "cancel --all",
    "retry --state cancelled --note fixed",
  ]) {
    expect(await run(line)).toMatchObject({ code: 0 });
  }
  expect((await run("edit a --by ops")).stderr).toContain("Nothing to change");
  expect((await run("actions a")).stdout).toMatch(
    /edit \(priority 1\) by .+: late\n.*signal \(go\) by ops\n.*cancel by .+\n.*retry by .+: fixed$/,
  );
});

test("tries: the command lists them, and counts those that are not kept", {
  tags: "long",
}, async () => {
  await using sandbox = await makeSandbox();
  const often = { retry: { ...retry, attempts: 15, delay: 2 } };
  const flow = defineTask({
    name: "flow",
    run: (_, ctx) => ctx.step("own", failsBefore(15), often),
  });
  await using app = await createApp({ store: sandbox.store, tasks: [flow], logger: false });
  await app.createWorker().start();
  await (await flow.delay(undefined, { id: "f" })).result();
  expect((await withinAt(sandbox.store, "tasks", "tree", "f")).stdout).toMatch(
    /15 tries\n.*try 1 {2}failed .*no 1; pause of 2ms.*\n.*4 more, no longer kept\n.*try 6 /,
  );
});
