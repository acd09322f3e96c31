/** Whatever takes a task's input gets the list, also across a deploy. */
import { expect, test } from "vitest";
import { z } from "zod";
import {
  again,
  collected,
  createApp,
  declareTask,
  defineTask,
  FinalError,
} from "../../../src/index.ts";
import { createMemoryStorage } from "../../../src/store/memory/index.ts";
import type { TaskHandle } from "../../../src/task/define/handle.ts";
import { runHandler, testApp } from "../../../src/testing/index.ts";
import { createWorld } from "../../support/world.ts";
import { joined } from "../isolation/compiled-tasks.ts";
import { digest, MINUTE_MS, type Note, note, numbersIn, storedLists } from "./support.ts";

const OPTIONS = { key: ({ user }: { user: string }) => user, wait: "10m" } as const;
const Item = z.object({ user: z.string(), n: z.coerce.number() });
const textual = (n: number, user = "ann") => ({ user, n: String(n) });

test("the handler, onFailed and a retry's input have the list, each item parsed", async () => {
  await using world = createWorld();
  const failures: unknown[] = [];
  const notify = collected(
    {
      name: "notify",
      input: Item,
      tags: ({ user }) => [user],
      limit: { key: ({ n }) => String(n > 9), running: 1 },
      onFailed: ({ input, reason }) => failures.push({ input, reason }),
    },
    OPTIONS,
    (items) => {
      if (items.some(({ n }) => n === 2)) throw new FinalError("Not 2.");
      return numbersIn(items);
    },
  );
  await world.drive((await world.app([notify])).createWorker().start());
  const [list] = await notify.delayMany([textual(1), textual(2)]);
  if (!list) throw new Error("No handle.");
  await expect(list.edit(textual(3))).rejects.toThrow("holds the items of many calls");
  await world.until(() => failures.length === 1);
  expect(failures).toEqual([{ input: [note(1), note(2)], reason: "no-retry" }]);
  const retry = (input: unknown) => world.drive(list.retry({ input }));
  await expect(retry(textual(1))).rejects.toThrow("must be a list of one or more items");
  await expect(retry([textual(1), { n: 3 }])).rejects.toThrow("1.user: ");
  await expect(retry([textual(1), textual(3, "bo")])).rejects.toMatchObject({
    code: "TAG_MISMATCH",
  });
  await expect(retry([textual(1), textual(10)])).rejects.toThrow("the same limit keys");
  expect(await world.drive((await retry([textual(1), textual(3)])).result())).toEqual([1, 3]);
});

test("a process without the definition can retry a list with other items", async () => {
  await using world = createWorld();
  const notify = digest({ limit: { key: ({ user }) => user.toUpperCase(), running: 1 } });
  const [app, tool] = [await world.app([notify]), await world.app()];
  await world.drive(app.createWorker().start());
  const list = await notify.delay(note(1));
  await list.cancel();
  const retried = await world.drive(
    tool.tasks.handle(list.id).retry({ input: [note(2), note(3)] }),
  );
  expect(await world.drive(retried.result())).toEqual([2, 3]);
});

test("a list has the headers of its first item, and middleware's tags must agree", async () => {
  await using world = createWorld();
  const notify = digest();
  let [trace, tenant] = [0, "a"];
  await world.app([notify], {
    middleware: [{ enqueue: (_, next) => next({ t: `${++trace}` }, { tags: [tenant] }) }],
  });
  await notify.delay(note(1));
  const list = await notify.delay(note(2));
  tenant = "b";
  await expect(notify.delay(note(3))).rejects.toMatchObject({ code: "TAG_MISMATCH" });
  const view = { headers: { t: "1" }, tags: ["a"], input: [note(1), note(2)] };
  expect(await list.state()).toMatchObject(view);
});

test("a handler has steps, whose replays see the same generated values", async () => {
  const input = Item.extend({ token: z.string().default(() => crypto.randomUUID()) });
  const notify = collected({ name: "notify", input }, OPTIONS, async (items, ctx) => {
    const tokens = await ctx.step("first", () => items.map(({ token }) => token));
    await ctx.sleep("pause", "1h");
    return items.map(({ token }, index) => token === tokens[index]);
  });
  const sender = defineTask({
    name: "sender",
    async run(_: null, ctx) {
      await notify.delay(note(1));
      await ctx.sleep("pause", "1m");
    },
  });
  await using t = await testApp({ tasks: [notify, sender] });
  await t.run(sender, null);
  await notify.delay(note(2), { tx: {} });
  expect(await t.run(notify, note(3))).toEqual([true, true, true]);
  expect((await t.enqueued(notify)).map(({ input }) => numbersIn(input))).toEqual([[1, 2, 3]]);
});

test("an isolated handler gets the list, or an earlier task as a list of one", async () => {
  const storage = createMemoryStorage();
  await using byName = await createApp({ store: storage.open(), logger: false });
  const earlier = await byName.tasks.enqueue(joined.name, "1");
  await using app = await createApp({ store: storage.open(), tasks: [joined], logger: false });
  await app.createWorker({ concurrency: 1 }).start();
  await joined.delay("2");
  expect(await (await joined.delay("3")).result()).toEqual({ numbers: [2, 3], isInRunner: true });
  expect(await earlier.result()).toMatchObject({ numbers: [1] });
});

test("runHandler takes the list", async () => {
  const notify = collected({ name: "notify", input: Item }, OPTIONS, numbersIn);
  expect(await runHandler(notify, [textual(1), textual(2)])).toEqual([1, 2]);
  await expect(runHandler(notify, textual(1))).rejects.toThrow("must be a list");
});

test("a derived task and an implemented declaration collect", async () => {
  await using world = createWorld();
  const reversed = digest().derive({
    name: "reversed",
    run: (base, notes, ctx) => base(notes.toReversed(), ctx),
  });
  const declare = () => collected(declareTask({ name: "notify", input: Item }), OPTIONS);
  const declared = declare();
  await world.app([declared]);
  const app = await world.app([reversed, declare().implement({ run: numbersIn })]);
  await world.drive(app.createWorker().start());
  await declared.delay(note(1));
  await reversed.delay(note(1));
  const lists = [
    await declared.derive({ priority: 9 }).delay(note(2)),
    await reversed.delay(note(2)),
  ];
  const results = await world.drive(Promise.all(lists.map((list) => list.result())));
  expect(results).toEqual([
    [1, 2],
    [2, 1],
  ]);
});

test("earlier tasks run as lists of one, and their debounce touches no list", async () => {
  await using world = createWorld();
  const failures: unknown[] = [];
  const old = defineTask({
    name: "notify",
    run: (_: Note) => {},
    debounce: { key: "ann", wait: "1m" },
  });
  const notify = collected(
    {
      name: "notify",
      tags: ({ user }: Note) => [user],
      onFailed: ({ input }) => failures.push(input),
    },
    OPTIONS,
    (notes) => {
      if (notes[0]?.n === 6) throw new FinalError("Not 6.");
      return notes.length === 1 && notes[0]?.n === 1 ? again([note(1), note(7)]) : numbersIn(notes);
    },
  );
  const [before, byName, app] = [
    await world.app([old]),
    await world.app(),
    await world.app([notify]),
  ];
  const debounce = { key: "ann", wait: "1m" } as const;
  const handles: TaskHandle[] = [await old.delay(note(1)), await notify.delay(note(2))];
  await notify.delay(note(3));
  handles.push(await byName.tasks.enqueue("notify", note(4), { debounce }));
  handles.push(await notify.delay(note(5)));
  await before.schedules.create("s", {
    task: old,
    input: note(6),
    at: new Date(world.clock.now() + 1_000),
  });
  await world.drive(app.createWorker().start());
  const results = await world.drive(Promise.all(handles.map((each) => each.result())));
  expect(results).toEqual([[1, 7], [2, 3], [4], [5]]);
  expect(failures).toEqual([[note(6)]]);
  expect((await handles[2]?.state())?.tags).toEqual(["ann"]);
});

test("after a rollback to a plain task, a list fails whole, and runs after a retry", async () => {
  await using world = createWorld();
  const [notify, given] = [digest({ onFailed() {} }), [] as unknown[]];
  const plain = defineTask({
    name: "notify",
    run: (item: Note) => given.push(item),
    onFailed: ({ reason }) => given.push(reason),
  });
  const app = await world.app([notify]);
  await notify.delay(note(1));
  const list = await notify.delay(note(2));
  const worker = (await world.app([plain])).createWorker();
  await world.drive(worker.start());
  await expect(world.drive(list.result())).rejects.toThrow(
    "does not define the task with collected",
  );
  await world.clock.advance(MINUTE_MS);
  expect(given).toEqual(["invalid"]);
  await world.drive(worker.stop());
  await world.drive(app.createWorker().start());
  expect(await world.drive((await world.drive(list.retry())).result())).toEqual([1, 2]);
});

test("a waiting list gains a deploy's limit, with the key of its items", async () => {
  await using world = createWorld();
  const before = digest();
  await world.app([before]);
  const list = await before.delay(note(1));
  const keys: unknown[] = [];
  const key = (item: Note) => `${keys.push(item)}`;
  const app = await world.app([digest({ limit: { key, running: 1 } })]);
  await world.drive(app.createWorker().start());
  expect(await world.drive(list.result())).toEqual([1]);
  expect(keys).toEqual([note(1)]);
});

test("a deploy that adds tags or a limit begins a new list, and erasure finds the old", async () => {
  await using world = createWorld();
  const tags = ({ user }: Note) => [`user:${user}`];
  const releases = [digest(), digest({ tags }), digest({ tags, limit: { running: 1 } })];
  const apps = [];
  for (const [n, notify] of releases.entries()) {
    apps.push(await world.app([notify]));
    await notify.delay(note(n));
  }
  const app = apps.at(-1) as (typeof apps)[number];
  expect(await storedLists(app)).toEqual([[0], [1], [2]]);
  await world.drive(app.erase({ tag: "user:ann" }));
  expect(await storedLists(app)).toEqual([]);
});
