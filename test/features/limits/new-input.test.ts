/** A new input, by an edit or a retry, gives new keys of limits. */
import { expect, test } from "vitest";
import { defineTask } from "../../../src/index.ts";
import { PERMITS_RANGE } from "../../../src/task/keys/limit-keys.ts";
import { readTask } from "../../../src/task/read/task-reader.ts";
import { createWorld, type World } from "../../support/world.ts";

type Input = { node?: string; fails?: boolean };

/** `operator` is the app that edits; it has the definition only if that is `known`. */
async function openFormats(world: World, known: boolean) {
  const events: string[] = [];
  const format = defineTask({
    name: "format",
    limit: { key: ({ node }: Input) => node, unfinished: 1 },
    retry: { attempts: 2, delay: "1h" },
    run: async ({ node, fails }: Input) => {
      if (fails) throw new Error("No such disk.");
      events.push(`begin ${node}`);
      await world.clock.sleep(1_000);
      events.push(`end ${node}`);
    },
  });
  const app = await world.app([format]);
  const operator = known ? app : await world.app([]);
  const start = () => app.createWorker({ statistics: false, concurrency: 4 }).start();
  return { events, format, schedules: app.schedules, tasks: operator.tasks, start };
}

for (const known of [true, false]) {
  const how = known ? "with the definition" : "without the definition";

  test.each([
    ["edit", { node: "old" }],
    ["edit", {}],
    ["retry", { node: "old" }],
  ] as const)(`new input: %s of %j ${how} counts under the new key`, async (command, input) => {
    await using world = createWorld();
    const { events, format, tasks, start } = await openFormats(world, known);
    const [moved, other] = [await format.delay(input), await format.delay({ node: "new" })];
    if (command === "retry") await moved.cancel();
    const change = { input: { node: "new" } };
    await (command === "retry" ? tasks.retry(moved.id, change) : tasks.edit(moved.id, change));
    await start();
    await world.drive(Promise.all([moved.settle(), other.settle()]));
    expect(events).toEqual(["begin new", "end new", "begin new", "end new"]);
  });

  test(`new input: an edit ${how} frees the permit of the old key`, async () => {
    await using world = createWorld();
    const { format, tasks, start } = await openFormats(world, known);
    const moved = await format.delay({ node: "old", fails: true });
    await start();
    await world.drive(world.clock.sleep(1_000));
    const permits = async () =>
      (await world.store.range(PERMITS_RANGE)).entries.filter(({ key }) => key.includes("#"));
    expect(await permits()).toHaveLength(1);
    await tasks.edit(moved.id, { input: { node: "new" } });
    expect(await permits()).toEqual([]);
  });

  test(`new input: an edit ${how} keeps the call's own limit and unique key`, async () => {
    await using world = createWorld();
    const { format, tasks } = await openFormats(world, known);
    const options = { limit: { key: "rack", unfinished: 1 }, unique: "request" };
    const { id } = await format.delay({ node: "old" }, options);
    await tasks.edit(id, { input: { node: "new" } });
    const { spec } = (await readTask(world.store, id)) ?? {};
    expect(spec).toMatchObject({ limits: [{ key: "rack" }], unique: "request" });
  });

  test(`new input: an edit ${how} keeps a task behind its unique key's holder`, async () => {
    await using world = createWorld();
    const { events, format, tasks, start } = await openFormats(world, known);
    const unique = { key: "request", again: true };
    await start();
    await format.delay({ node: "old" }, { unique });
    await world.until(() => events.length === 1);
    const next = await format.delay({ node: "old" }, { unique });
    await tasks.edit(next.id, { input: { node: "new" } });
    await world.drive(next.settle());
    expect(events).toEqual(["begin old", "end old", "begin new", "end new"]);
  });

  test(`new input: an edit ${how} keeps the limit that a schedule gave its run`, async () => {
    await using world = createWorld();
    const { format, schedules, tasks } = await openFormats(world, known);
    const limit = { key: "rack", unfinished: 1 };
    await schedules.create("nightly", { task: format, every: "1d", input: { node: "old" }, limit });
    const { id } = await schedules.trigger("nightly");
    await tasks.edit(id, { input: { node: "new" } });
    expect((await readTask(world.store, id))?.spec.limits).toMatchObject([{ key: "rack" }]);
  });
}
