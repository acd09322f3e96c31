/** The removal of a workflow is a recorded intent, which does not depend on its caller. */
import { expect, test } from "vitest";
import type { App } from "../../../src/app/app.ts";
import { defineSignal, defineTask, FinalError } from "../../../src/index.ts";
import { prefixRange } from "../../../src/store/range.ts";
import { StoreUnavailableError } from "../../../src/store/store-errors.ts";
import { holdStore } from "../../support/held-store.ts";
import { OvertakenStore } from "../../support/overtaken-store.ts";
import { troubledApp, writtenKeys } from "../../support/troubled-store.ts";
import { createWorld, type World } from "../../support/world.ts";

/** The workflow `w` has failed. The caller of `beginRemoval` dies after its first commit. */
async function failedWorkflow(world: World, count: number) {
  const one = defineTask({ name: "one", run: (n: number) => n });
  const whole = defineTask({
    name: "whole",
    tags: ["customer"],
    run: async (_: unknown, ctx) => {
      await ctx.map(one, [...Array(count).keys()]);
      throw new FinalError("No carrier.");
    },
  });
  const app = await world.app([whole, one], { beat: false });
  await app.createWorker({ concurrency: 50 }).start();
  const handle = await whole.delay(0, { id: "w" });
  await world.drive(handle.settle());
  const { app: caller, store } = await troubledApp(world, []);
  let commits = 0;
  const error = new StoreUnavailableError("The caller has died.", "no");
  store.trouble = () => (++commits > 1 ? { at: "before", error } : undefined);
  const beginRemoval = async () => {
    await expect(caller.tasks.remove("w")).rejects.toThrow();
    store.trouble = undefined;
  };
  return { app, handle, whole, beginRemoval };
}

/** The workflow `w` has failed, and the caller that removes it has died after its first commit. */
async function halfRemoved(world: World, count: number) {
  const failed = await failedWorkflow(world, count);
  await world.drive(failed.beginRemoval());
  return failed;
}

test("a small workflow is removed by one part that only deletes", async () => {
  await using world = createWorld();
  const one = defineTask({ name: "one", run: () => 1 });
  const small = defineTask({ name: "small", run: (_: unknown, ctx) => ctx.run(one, undefined) });
  const app = await world.app([small, one], { beat: false });
  await app.createWorker().start();
  await world.drive((await small.delay(0, { id: "w" })).result());
  const { app: caller, store } = await troubledApp(world, []);
  const before = store.commits.length;
  expect(await world.drive(caller.tasks.remove("w"))).toBe(true);
  const parts = store.commits.slice(before).flat();
  expect(parts.map(({ writes }) => writes.every(({ op }) => op === "delete"))).toEqual([true]);
  expect((await world.store.range(prefixRange("task/"))).entries).toEqual([]);
});

test.each([25, 300])("the Beat finishes the removal of %i steps", async (count) => {
  await using world = createWorld();
  const { app, handle } = await halfRemoved(world, count);
  expect(await app.tasks.tree("w").catch(() => undefined)).toBeUndefined();
  await expect(app.tasks.cancel("w")).rejects.toMatchObject({ code: "TASK_NOT_FOUND" });
  expect(await world.store.get("task/w#spec")).toBeDefined();
  expect(await app.tasks.get("w")).toBeUndefined();
  await expect(handle.state()).rejects.toMatchObject({ code: "TASK_NOT_FOUND" });
  expect((await app.tasks.failed()).items).toEqual([]);
  expect((await app.tasks.list({ tag: "customer", roots: true })).items).toEqual([]);
  expect((await app.tasks.why("w")).reasons).toMatchObject([
    { code: "removed", remedy: undefined },
  ]);
  for (const options of [{}, { input: 1 }]) {
    await expect(app.tasks.retry("w", options)).rejects.toMatchObject({ code: "TASK_NOT_FOUND" });
  }

  app.createBeat().start();
  await world.clock.advance(5_000);
  for (const prefix of ["task/", "step/", "mail/", "removing/", "over/", "expire/", "failed/"]) {
    const { entries } = await world.store.range(prefixRange(prefix));
    expect(entries.map(({ key }) => key).filter((key) => !key.endsWith("/~"))).toEqual([]);
  }
});

test.each<[string, (app: App) => Promise<unknown>]>([
  ["retry", ({ tasks }) => tasks.retry("w")],
  ["retry with another input", ({ tasks }) => tasks.retry("w", { input: 1, force: true })],
  ["resolve", ({ tasks }) => tasks.resolve("w", { result: 1 })],
])("a %s is refused if the removal begins just before its commit", async (_, revive) => {
  await using world = createWorld();
  const { beginRemoval } = await failedWorkflow(world, 25);
  const held = holdStore(OvertakenStore);
  const operator = await world.app([], { beat: false, decorate: held.decorate });
  held.store.before("task/w#state", beginRemoval);
  await expect(world.drive(revive(operator))).rejects.toMatchObject({ code: "TASK_NOT_FOUND" });
  expect(held.store.wasOvertaken).toBe(true);
});

test("an erasure that is cut off has not deleted the signals of a task that stays", async () => {
  await using world = createWorld();
  const plain = defineTask({ name: "plain", tags: ["customer"], run: () => {} });
  const { app, store } = await troubledApp(world, [plain]);
  const handle = await plain.delay(undefined, { id: "p" });
  await app.tasks.signal("p", "note", 1, { id: "event" });
  await handle.cancel();
  const error = new StoreUnavailableError("The caller has died.", "no");
  store.trouble = (parts) =>
    writtenKeys(parts).includes("task/p#spec") ? { at: "before", error } : undefined;
  await expect(world.drive(app.erase({ tag: "customer" }))).rejects.toThrow();
  const mail = async () => (await world.store.range(prefixRange("mail/p#"))).entries;
  expect(await mail()).toHaveLength(2);
  store.trouble = undefined;
  expect(await world.drive(app.erase({ tag: "customer" }))).toMatchObject({ complete: true });
  expect(await mail()).toEqual([]);
});

test.each(["delay", "delayMany", "signalOrStart"])(
  "%s gets the id of such a task",
  { tags: "long" },
  async (how) => {
    await using world = createWorld();
    const { app, whole } = await halfRemoved(world, 25);
    const { createRevision = 0 } = (await world.store.get("task/w#spec")) ?? {};
    if (how === "delay") await world.drive(whole.delay(0, { id: "w" }));
    if (how === "delayMany") await world.drive(whole.delayMany([0], () => ({ id: "w" })));
    if (how === "signalOrStart")
      await world.drive(whole.signalOrStart(0, defineSignal("go"), undefined, { id: "w" }));
    expect((await world.store.get("task/w#spec"))?.createRevision).toBeGreaterThan(createRevision);
    expect(await app.tasks.get("w")).toMatchObject({ generation: 1 });
  },
);

test("a watch sees a removal as one change", async () => {
  await using world = createWorld();
  const flow = defineTask({ name: "flow", run: (_: unknown, ctx) => ctx.step("one", () => 1) });
  const app = await world.app([flow]);
  await app.createWorker().start();
  const handle = await flow.delay(0, { id: "w" });
  await world.drive(handle.result());
  const { revision: after } = await handle.state();
  await world.drive(app.tasks.remove("w"));
  const changes = app.tasks.watch({ after })[Symbol.asyncIterator]();
  expect((await world.drive(changes.next())).value).toMatchObject({ kind: "removed" });
  await changes.return?.(undefined);
});
