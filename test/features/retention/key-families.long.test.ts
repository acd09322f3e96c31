/** What the table of key families says about removal holds for a workflow with every feature. */
import { expect, test } from "vitest";
import { type App, defineSignal, defineTask } from "../../../src/index.ts";
import { rpcTask } from "../../../src/kinds/rpc/index.ts";
import { put } from "../../../src/store/part.ts";
import { prefixRange } from "../../../src/store/range.ts";
import { familiesRemovedBy, familyOfKey } from "../../../src/task/keys/families.ts";
import { createWorld, type World } from "../../support/world.ts";

const ID = "the-flow";
const TAG = "acme";
const OF_TASKS = (["task", "state", "tree", "mark", "cleanup"] as const).flatMap(familiesRemovedBy);

const note = defineSignal<string>("note");
const leaf = defineTask({ name: "leaf", run: (_: number, ctx) => ctx.log("leaf") });
const remote = rpcTask<string>({ name: "remote", agent: "absent", method: "work" });
const child = defineTask({
  name: "child",
  async run(size: number, ctx) {
    await ctx.stream("text").write("child");
    await ctx.map(leaf, Array(size).fill(1), { open: 20 });
  },
});
const flow = defineTask({
  name: "flow",
  retry: { attempts: 2, delay: 1 },
  retention: { succeeded: "2m", failed: "2m" },
  async run(size: number, ctx) {
    ctx.log("flow");
    ctx.progress(1, "begun");
    await ctx.stream("text").write("flow");
    await ctx.step("book", () => 1, { undo: () => {} });
    await ctx.run(child, size, { tags: ["of-a-step"] });
    await ctx.race({ call: () => ctx.run(remote, "x"), time: () => ctx.sleep("wait", "2s") });
    await ctx.waitFor(note);
    throw new Error("It fails.");
  },
});

function keysIn({ storage }: World): string[] {
  return storage.range(prefixRange(""), {}).entries.map(({ key }) => key);
}

const WAYS: Record<string, (app: App, world: World) => Promise<unknown>> = {
  retention: (_, world) => world.until(() => !world.storage.get(`task/${ID}#spec`)),
  remove: (app, world) => world.drive(app.tasks.remove(ID)),
  erase: (app, world) => world.drive(app.erase({ tag: TAG })),
};
// A large tree is removed in several commits.
const CASES = Object.keys(WAYS).flatMap((way) => [2, 80].map((size) => ({ way, size })));

test.each(CASES)("$way leaves no key of a workflow with $size steps", async ({ way, size }) => {
  await using world = createWorld();
  const written = new Set<string | undefined>();
  world.storage.listen(({ events }) => {
    for (const { type, key } of events) if (type === "put") written.add(familyOfKey(key));
  });
  const app = await world.app([flow, child, leaf, remote]);
  await world.drive(app.createWorker({ awake: 0 }).start());
  const handle = await flow.delay(size, { id: ID, tags: [TAG], unique: "one", in: "1s" });
  await world.drive(app.tasks.edit(ID, { priority: 7, by: "anna" }));
  for (const text of ["read", "unread"]) await world.drive(handle.signal(note, text));
  expect((await world.drive(handle.settle())).state).toBe("failed");

  await WAYS[way]?.(app, world);
  // After retention it is the Beat that follows the cleanup index.
  if (way === "retention") await world.clock.advance("1m");
  const isOfTask = (key: string) => OF_TASKS.some((name) => name === familyOfKey(key));
  expect(keysIn(world).filter((key) => isOfTask(key) && !key.endsWith("/~"))).toEqual([]);
  // Only a request on PostgreSQL joins a task.
  expect(OF_TASKS.filter((name) => !written.has(name))).toEqual(["joined"]);
});

test("an app of a test cannot write an undeclared key, even if it ignores the error", async () => {
  const world = createWorld();
  const app = await world.app();
  const parts = [{ guards: [], writes: [put("novel/a", new Uint8Array())] }];
  await expect(world.drive(app.store.commit(parts))).rejects.toThrow("novel/a has no family");
  expect(keysIn(world)).not.toContain("novel/a");
  await expect(world[Symbol.asyncDispose]()).rejects.toThrow("novel/a has no family");
});
