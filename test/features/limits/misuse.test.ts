import { expect, test } from "vitest";
import { readLimit } from "../../../src/broker/limits/limit-settings.ts";
import { defineTask } from "../../../src/task/define/task.ts";
import { createWorld } from "../../support/world.ts";

const run = () => 1;

test.each([
  [{ running: 0 }, "limit.running must be a whole number from 1 to 1000; got 0."],
  [{ running: 1, ready: 1 }, "limit must have exactly one of running, unfinished, starts, ready"],
  [{ key: "a" }, "limit must have exactly one of running, unfinished, starts, ready; got none."],
  [{ starts: "fast" }, 'limit.starts must be a count per duration, such as "100/1m"'],
  [{ starts: "100/0s" }, "The period of limit.starts must be a duration from 100ms to 1d"],
  [{ starts: "5000/1s" }, "The count of limit.starts must be a whole number from 1 to 1000"],
  [{ ready: 1 }, "limit.ready requires a key: it controls how keys take turns."],
  [{ most: 1 }, 'limit has no option "most"'],
  [{ running: 1, key: "customer" }, "limit.key must be a function of the input, as in ({ customer"],
  [[], "limit must list 1 to 3 limits; got 0."],
  [[{ running: 1 }, { starts: "1/1s" }], "Task n has two limits named n. Rename one"],
])("limits: %j is refused where it is defined", (limit, message) => {
  expect(() => defineTask({ name: "n", limit: limit as never, run })).toThrow(message);
});

test("limits: a key that cannot be had is refused before anything is written", async () => {
  await using world = createWorld();
  const key = (input: { tenant: string }) => input.tenant;
  const task = defineTask<{ tenant: string }>({ name: "n", limit: { key, running: 1 }, run });
  await world.app([task]);
  const revision = world.storage.revision;
  await expect(task.delay(undefined as never)).rejects.toThrow("The function limit.key threw");
  await expect(task.delay({ tenant: {} as never })).rejects.toThrow(
    "limit.key must be a string of 1 to 2000 characters",
  );
  await expect(task.delayMany([{ tenant: "a" }, { tenant: 7 as never }])).rejects.toThrow("got 7");
  expect(world.storage.revision).toBe(revision);
  // No key, no limit.
  const free = await world.drive(task.delay({ tenant: undefined as never }));
  expect((await free.state()).state).toBe("pending");
});

test("limits: one name cannot mean two things", async () => {
  await using world = createWorld();
  const one = defineTask({ name: "one", limit: { across: "api", running: 3 }, run });
  const other = defineTask({ name: "other", limit: { across: "api", running: 4 }, run });
  await expect(world.app([one, other])).rejects.toMatchObject({ code: "LIMIT_CONFLICT" });
  const app = await world.app([one]);
  await expect(world.drive(app.limits.set("api", { starts: "1/1s" }))).rejects.toMatchObject({
    code: "LIMIT_CONFLICT",
  });
  await expect(world.drive(app.limits.pause("none"))).rejects.toMatchObject({
    code: "LIMIT_NOT_FOUND",
  });
});

test("limits: the newer number holds while old and new versions of the code run", async () => {
  await using world = createWorld();
  const version = (running: number) => defineTask({ name: "n", limit: { running }, run });
  const count = async () => (await readLimit(world.store, "n")).settings?.count;
  const app = await world.app([version(3)]);
  await world.app([version(5)]);
  await world.app([version(3)]);
  expect(await count()).toBe(5);
  await world.drive(app.limits.set("n", { running: 7 }));
  await world.app([version(5)]);
  expect(await count()).toBe(7);
  await world.app([version(8)]);
  expect(await count()).toBe(8);
});
