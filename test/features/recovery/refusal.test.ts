/** A retry or resolve whose plan has a warning or caution is refused until it is forced. */
import { expect, test } from "vitest";
import { type App, type BaseTask, defineTask, type TaskContext } from "../../../src/index.ts";
import { currentRevision } from "../../../src/task/read/current-revision.ts";
import { createWorld, type World } from "../../support/world.ts";
import { defineShop } from "./shop.ts";

type Shop = ReturnType<typeof defineShop>;

/** Lets one task of each name fail, with its name as its id, and then mends the cause. */
async function failed(world: World, names: string[], more: (shop: Shop) => unknown[] = () => []) {
  const shop = defineShop();
  const app = await world.app([...shop.tasks, ...(more(shop) as BaseTask[])]);
  await world.drive(app.createWorker().start());
  for (const name of names) await world.drive(app.tasks.enqueue(name, 1, { id: name }));
  const settle = () => world.clock.advance("10s");
  await settle();
  shop.state.isDown = false;
  return { ...shop, app, tasks: app.tasks, settle };
}

const flow = (run: (ctx: TaskContext) => Promise<unknown>, name = "flow") =>
  defineTask({ name, run: (_: unknown, ctx) => run(ctx) });
const REFUSED = { code: "RETRY_REFUSED" };

test.for(["payout", "order"])("refusal: changes nothing, and force retries: %s", async (id) => {
  await using world = createWorld();
  const { app, tasks, settle } = await failed(world, [id]);
  const { warnings, cautions = [] } = await tasks.retry(id, { dryRun: true });
  const { revision = 0 } = (await tasks.get(id)) ?? {};
  const before = await currentRevision(app.store);
  const refusal = { ...REFUSED, id, revision, warnings, cautions };
  await expect(tasks.retry(id, { by: "anna" })).rejects.toMatchObject(refusal);
  await expect(tasks.handle(id).retry()).rejects.toThrow(/force: true, or --yes/);
  await expect(tasks.retry(id, { force: "yes" as never })).rejects.toThrow("force must be");
  expect(await currentRevision(app.store)).toBe(before);
  await tasks.retry(id, { force: true, ifRevision: revision });
  await settle();
  expect(await tasks.get(id)).toMatchObject({ state: "succeeded", generation: 2 });
});

test("refusal: a hook cannot repeat its own task unasked", async () => {
  await using world = createWorld();
  const codes: unknown[] = [];
  const healer = ({ flaky }: Shop) =>
    defineTask({
      name: "healer",
      atMostOnce: true,
      run: flaky("healed"),
      onFailed: ({ id }, ctx) =>
        (ctx.app as App).tasks.retry(id).catch(({ code }) => codes.push(code)),
    });
  await failed(world, ["healer"], (shop) => [healer(shop)]);
  expect(codes).toEqual(["RETRY_REFUSED"]);
});

test("refusal: the caution about onFailed needs no force", async () => {
  await using world = createWorld();
  const booking = ({ note, flaky }: Shop) =>
    defineTask({
      name: "booking",
      onFailed: () => {},
      async run(_: unknown, ctx) {
        await ctx.step("hold", note("hold"), {
          undo: flaky("release"),
          undoRetry: { attempts: 1 },
        });
        throw new Error("Sold out.");
      },
    });
  const { tasks } = await failed(world, ["booking"], (shop) => [booking(shop)]);
  const { cautions } = await tasks.retry("booking", { dryRun: true });
  expect(cautions).toEqual([expect.stringContaining("onFailed")]);
  expect(await tasks.retryMany({})).toMatchObject({ ids: ["booking"], warned: [] });
});

test("refusal: a resolve needs force too, also if nothing resumes", async () => {
  await using world = createWorld();
  const undone = ({ note, flaky }: Shop) =>
    flow(async (ctx) => {
      await ctx.step("hold", note("hold"), { undo: note("release") });
      await ctx.step("pay", flaky("pay"));
    });
  const { tasks } = await failed(world, ["flow", "payout"], (shop) => [undone(shop)]);
  await expect(tasks.resolve("flow", { result: null })).rejects.toMatchObject(REFUSED);
  await expect(tasks.resolve("flow", {})).rejects.toThrow("resolve needs result");
  expect(await tasks.get("flow")).toMatchObject({ state: "failed" });
  await tasks.resolve("flow", { result: null, force: true });
  await tasks.resolve("payout", { result: null });
});

test("refusal: a filter skips and names such tasks, and force includes only warnings", async () => {
  await using world = createWorld();
  const { tasks, done, settle } = await failed(world, ["plain", "order", "payout"]);
  const outcome = async (options: object) => {
    const { ids, warned } = await tasks.retryMany(options);
    return [[...ids].sort(), warned.map(({ id }) => id).sort()];
  };
  expect(await outcome({ dryRun: true })).toEqual([["plain"], ["order", "payout"]]);
  expect(await outcome({ dryRun: true, force: true })).toEqual([["order", "plain"], ["payout"]]);
  expect(await outcome({})).toEqual([["plain"], ["order", "payout"]]);
  expect(await outcome({ force: true, skipWarnings: true })).toEqual([[], ["order", "payout"]]);
  expect(await outcome({ force: true, skipCautions: false })).toEqual([["order"], ["payout"]]);
  await expect(tasks.retryMany({ change: { force: true } as never })).rejects.toThrow("force");
  await settle();
  expect(done.filter((each) => each === "payout")).toHaveLength(1);
});

test("refusal: a filter does not force a warning about work that may be done", async () => {
  await using world = createWorld();
  const run = (_: unknown, { signal }: TaskContext) => world.clock.sleep(2_000, signal);
  const slow = defineTask({ name: "slow", atMostOnce: true, timeout: "1s", run });
  const parent = flow((ctx) => ctx.run(slow, undefined));
  const { tasks } = await failed(world, ["slow", "flow"], () => [slow, parent]);
  const warnings = [expect.stringContaining("outcome is unknown")];
  const report = await tasks.retryMany({ force: true });
  expect(report).toMatchObject({ retried: 0, warned: [{ warnings }, { warnings }] });
  await tasks.retry("flow", { force: true });
});

test("followers: the plan offers from, which sends the receipt", async () => {
  await using world = createWorld();
  const { tasks, done, settle } = await failed(world, ["order"]);
  await expect(tasks.retry("order")).rejects.toThrow(
    /keeps "mail", which ran after "charge" had failed.* add --from mail /,
  );
  await tasks.retry("order", { from: "mail" });
  await settle();
  expect(done).toEqual(["declined", "charge", "receipt"]);
});

test("followers: a resolve takes from, but only for a later step", async () => {
  await using world = createWorld();
  const { tasks, done, settle } = await failed(world, ["order", "plain"]);
  const given = { step: "charge", result: null };
  await expect(tasks.resolve("order", given)).rejects.toThrow(/not resolved.* add --from mail /);
  await expect(tasks.resolve("order", { ...given, from: "charge", force: true })).rejects.toThrow(
    'repeats the resolved step "charge"',
  );
  await expect(tasks.resolve("plain", { result: null, from: "a" })).rejects.toThrow("needs step");
  await tasks.resolve("order", { ...given, from: "mail" });
  await settle();
  expect(done).toEqual(["declined", "receipt"]);
});

test("refusal: a resolve warns of a refund too, also with from, and takes rerun", async () => {
  await using world = createWorld();
  const refunding = ({ note, flaky }: Shop) =>
    flow(async (ctx) => {
      await ctx.step("charge", note("charge"));
      await ctx.step("ship", flaky("ship")).catch(async (error) => {
        await ctx.step("refund", note("refund"));
        throw error;
      });
    });
  const { tasks, done, settle } = await failed(world, ["flow"], (shop) => [refunding(shop)]);
  const given = { step: "ship", result: null };
  const resolving = tasks.resolve("flow", { ...given, from: "refund" });
  await expect(resolving).rejects.toThrow(/keeps "charge", although "refund" ran after/);
  await tasks.resolve("flow", { ...given, rerun: ["charge"] });
  await settle();
  expect(done).toEqual(["charge", "refund", "charge"]);
});

test("followers: work after a timeout counts only if the retry repeats the wait", async () => {
  await using world = createWorld();
  const approval = ({ mail, flaky }: Shop) =>
    flow(async (ctx) => {
      const answer = await ctx.waitFor({ name: "approve" }, { timeout: "1s" });
      await ctx.run(mail, answer ? "approved" : "expired");
      await ctx.step("archive", flaky("archive"));
    });
  const { tasks } = await failed(world, ["flow"], (shop) => [approval(shop)]);
  await expect(tasks.retry("flow", { rerun: ["approve"] })).rejects.toThrow(
    'keeps "mail", which ran after "approve" had timed out',
  );
  await tasks.retry("flow");
});

test("followers: are remembered if the wait times out again", async () => {
  await using world = createWorld();
  const approval = ({ mail }: Shop) =>
    flow(async (ctx) => {
      const answer = await ctx.waitFor({ name: "approve" }, { timeout: "1s" });
      await ctx.run(mail, answer ? "approved" : "expired");
      if (!answer) throw new Error("No answer.");
    });
  const { tasks, settle } = await failed(world, ["flow"], (shop) => [approval(shop)]);
  await tasks.retry("flow", { rerun: ["approve"], force: true });
  await settle();
  await expect(tasks.retry("flow", { rerun: ["approve"] })).rejects.toThrow('keeps "mail"');
});

test("followers: work after a failure that stays needs no force", async () => {
  await using world = createWorld();
  const wallet = ({ note, flaky }: Shop) =>
    flow(async (ctx) => {
      await ctx.step("card", flaky("card")).catch(() => ctx.step("wallet", note("wallet")));
      await ctx.step("ship", flaky("ship"));
    });
  const { tasks, done, settle } = await failed(world, ["flow"], (shop) => [wallet(shop)]);
  await tasks.retry("flow");
  await settle();
  expect(done).toEqual(["wallet", "ship"]);
});

test("followers: from is not offered if it would repeat later work", async () => {
  await using world = createWorld();
  const later = ({ note, flaky }: Shop) =>
    flow(async (ctx) => {
      await ctx.step("sync", flaky("sync")).catch(async (error) => {
        await ctx.step("alert", note("alert"));
        throw error;
      });
      await ctx.step("charge", note("charge"));
      await ctx.step("ship", () => Promise.reject(new Error("No truck.")));
    });
  const { tasks, settle } = await failed(world, ["flow"], (shop) => [later(shop)]);
  await tasks.retry("flow", { force: true });
  await settle();
  expect((await tasks.retry("flow", { dryRun: true })).warnings).toEqual([
    expect.stringMatching(/keeps "alert", which ran after an earlier failure.* by hand\.$/),
  ]);
});

test("new input: the plan names successful steps, unless they were undone", async () => {
  await using world = createWorld();
  const flows = ({ note, flaky }: Shop) => {
    const booking = (name: string, options: object) =>
      flow(async (ctx) => {
        await ctx.step("charge", note("charge"), options);
        await ctx.step("ship", flaky("ship"));
      }, name);
    const child = booking("child", {});
    return [child, booking("undone", { undo: note("refund") }), flow((ctx) => ctx.run(child, 1))];
  };
  const { tasks } = await failed(world, ["child", "undone", "flow"], flows);
  await expect(tasks.retry("child", { input: 2 })).rejects.toThrow('repeats "charge", which has');
  await expect(tasks.retry("flow", { input: 2 })).rejects.toThrow('repeats "child/charge"');
  const report = await tasks.retryMany({ change: { input: 2 }, force: true });
  expect(report).toMatchObject({ ids: ["undone"], skipped: 2 });
  await tasks.retry("child", { input: 1 });
});

test("refusal: why advises a dry run in place of a refused command, and never --yes", async () => {
  await using world = createWorld();
  const { tasks } = await failed(world, ["order"]);
  const why = await tasks.why("order");
  expect(why.reasons[0].remedy).toBe("etask tasks retry order --dry-run");
  expect(JSON.stringify(why)).not.toContain("--yes");
});

test("refusal: why advises a dry run in place of a refused resolve", async () => {
  await using world = createWorld();
  const run = (_: unknown, { signal }: TaskContext) => world.clock.sleep(60_000, signal);
  const pay = defineTask({ name: "pay", queue: "bank", atMostOnce: true, run });
  const order = flow((ctx) => ctx.run(pay, 1).finally(() => ctx.step("log", () => {})));
  const bank = (await world.app([pay])).createWorker({ queues: ["bank"], drain: 0 });
  const app = await world.app([order]);
  await world.drive(Promise.all([bank.start(), app.createWorker({ queues: ["default"] }).start()]));
  const task = await order.delay(1, { id: "o" });
  await world.clock.advance("1s");
  await world.drive(bank.stop());
  await world.drive(task.settle());
  expect((await app.tasks.why("o")).reasons.map(({ remedy }) => remedy)).toContain(
    "etask tasks resolve o --step pay --result JSON --dry-run",
  );
});
