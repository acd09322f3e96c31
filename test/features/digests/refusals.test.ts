/** What cannot go with a list is refused, with the reason. */
import { expect, test } from "vitest";
import { z } from "zod";
import { group } from "../../../src/canvas/index.ts";
import { createClient } from "../../../src/client/index.ts";
import {
  batched,
  collected,
  createApp,
  defineSchedule,
  defineSignal,
  defineTask,
} from "../../../src/index.ts";
import { prefixRange } from "../../../src/store/range.ts";
import { useThirdLayout } from "../../support/first-layout.ts";
import { createWorld } from "../../support/world.ts";
import { serveDashboard } from "../dashboard/support.ts";
import { KEY_A, KEY_B, withKeys } from "../encryption/keys.ts";
import { digest, type Note, note, storedLists } from "./support.ts";

const NEEDS_DEFINITION = "only its definition knows their key";
const run = () => {};

test.each<[() => unknown, string]>([
  [() => digest({ unique: "k" } as never), "cannot have unique"],
  [() => digest({ debounce: { key: "k", wait: "1s" } } as never), "cannot have debounce"],
  [() => digest().derive({ throttle: { key: "k", per: "1s" } }), "cannot have throttle"],
  [() => digest({ limit: { starts: "9/1s", cost: ({ n }) => n } }), "limit.cost cannot"],
  [() => digest({ expiresIn: "10m" }), "expiresIn must be longer than wait"],
  [() => digest({ run } as never), "a definition without run"],
  [() => digest({}, { size: 1_001 }), "size must be"],
  [() => digest({}, { key: "user" as never }), "key must be a function"],
  [() => digest({}, { wait: undefined as never }), "wait must be"],
  [() => digest({}, { maxWait: "1h" } as never), 'no option "maxWait"'],
  [
    () => collected(defineTask({ name: "a", run }) as never, { key: String, wait: "1s" }),
    "existing",
  ],
  [() => batched(digest(), { size: 2 }, (all) => all), "cannot be batched"],
  [() => collected({ name: "a" }, { key: String, wait: "1s" }, undefined as never), "handler"],
  [
    () => defineTask({ name: "a", run, debounce: { key: "k", wait: 10, size: 2 } as never }),
    "size",
  ],
])("definition %# is refused", (define, reason) => {
  expect(define).toThrow(reason);
});

test("a call takes one item, and only id, tx and tags", async () => {
  await using world = createWorld();
  const input = z.object({ user: z.string().optional() }).optional();
  const key = (item: z.infer<typeof input>) => item?.user as string;
  const notify = collected({ name: "notify", input }, { key, wait: "1m" }, run);
  const app = await world.app([notify]);
  const item = { user: "ann" };
  for (const options of [
    { in: "1s" },
    { unique: false },
    { headers: {} },
    { queue: "q" },
  ] as const) {
    await expect(notify.delay(item, options)).rejects.toThrow("known options: id, tx, tags.");
  }
  await expect(notify.delay([item] as never)).rejects.toMatchObject({ code: "INVALID_INPUT" });
  await expect(notify.delay({})).rejects.toThrow("The result of key must be a string");
  await expect(notify.delay(undefined)).rejects.toThrow("must not be undefined");
  await expect(notify.delay(item, { id: 7 as never })).rejects.toThrow("id must be a string");
  await expect(notify.delayMany([item, item], { id: "a" })).rejects.toThrow("cannot share an id");
  const started = notify.signalOrStart(item, defineSignal<number>("go"), 1, { id: "a" });
  await expect(started).rejects.toThrow("cannot be started by a signal");
  expect(await storedLists(app)).toEqual([]);
});

test("an item with other tags or limit keys than its list is refused", async () => {
  await using world = createWorld();
  const tenantOf = ({ tenant = "a" }: Note) => tenant;
  const tagged = digest({ tags: (item) => [tenantOf(item)] });
  const limited = digest({ name: "limited", limit: { key: tenantOf, running: 1 } });
  const app = await world.app([tagged, limited]);
  await Promise.all([tagged.delay(note(1), { tags: ["x"] }), limited.delay(note(1))]);
  const foreign = note(2, { tenant: "b" });
  const mismatch = { code: "TAG_MISMATCH" };
  await expect(tagged.delay(foreign, { tags: ["x"] })).rejects.toMatchObject(mismatch);
  await expect(tagged.delay(note(2))).rejects.toMatchObject(mismatch);
  await expect(tagged.delay(note(2), { tags: ["x", "y"] })).rejects.toMatchObject(mismatch);
  await expect(limited.delay(foreign)).rejects.toThrow("another key for the limit limited");
  await tagged.delay(note(3), { tags: ["x"] });
  expect(await storedLists(app)).toEqual([[1, 3]]);
});

test("children, canvases and schedules are refused", async () => {
  await using world = createWorld();
  const notify = digest();
  const retry = { attempts: 1 };
  const parents = [
    defineTask({ name: "one", retry, run: (_: null, ctx) => ctx.run(notify, note(1)) }),
    defineTask({ name: "many", retry, run: (_: null, ctx) => ctx.map(notify, [note(1)]) }),
  ];
  const app = await world.app([notify, ...parents]);
  await world.drive(app.createWorker().start());
  for (const parent of parents) {
    const ended = (await parent.delay(null)).result();
    await expect(world.drive<unknown>(ended)).rejects.toThrow("cannot be the child of a workflow");
  }
  const canvas = async () => group({ notify }).delay(note(1));
  await expect(canvas()).rejects.toThrow("cannot be part of a chain or group");
  const timing = { input: note(1), every: "1h" } as const;
  const stored = app.schedules.create("s", { task: "notify", ...timing });
  await expect(stored).rejects.toThrow("cannot be scheduled");
  const schedules = [defineSchedule({ name: "s", task: "notify", ...timing })];
  await expect(world.app([], { schedules })).rejects.toThrow(NEEDS_DEFINITION);
});

test.each([{}, withKeys(KEY_A)])(
  "a process without the definition is refused %#",
  async (codec) => {
    await using world = createWorld();
    const web = await world.app([], codec);
    const app = await world.app([digest()], codec);
    await world.drive(app.createWorker().start());
    await world.clock.advance(1_000);
    const calls = [
      () => web.tasks.enqueue("notify", note(1)),
      () => web.tasks.enqueueMany("notify", [{ input: note(1) }]),
      () => web.schedules.create("s", { task: "notify", input: note(1), every: "1h" }),
    ];
    for (const call of calls)
      await expect(world.drive<unknown>(call())).rejects.toThrow(NEEDS_DEFINITION);
    expect(await storedLists(app)).toEqual([]);
  },
);

test("a process without the codec's key leaves a list as it is", async () => {
  await using world = createWorld();
  const [mine, theirs, plain] = [digest(), digest(), digest()];
  const app = await world.app([mine], withKeys(KEY_A));
  await world.app([theirs], withKeys(KEY_B));
  await world.app([plain]);
  const list = await mine.delay(note(1, { text: "secret" }));
  for (const stranger of [theirs, plain]) {
    const added = world.drive(stranger.delay(note(2)));
    await expect(added).rejects.toMatchObject({ code: "DECODE_FAILED" });
  }
  await mine.delay(note(3));
  const values = (await world.store.range(prefixRange(""))).entries.map(
    ({ value }) => `${Buffer.from(value)}`,
  );
  expect(values.join()).not.toContain("secret");
  await world.drive(app.createWorker().start());
  expect(await world.drive(list.result())).toEqual([1, 3]);
});

test("the dashboard adds one item, shows the list, and edits all but its input", async () => {
  await using served = await serveDashboard([digest()]);
  const client = createClient({ url: served.url });
  await client.act({ action: "enqueue", name: "notify", input: note(1) });
  const added = await client.call("tasks.enqueue", { name: "notify", input: note(2), id: "2" });
  const { id } = added as { id: string };
  const edit = client.call("tasks.edit", { id, input: [note(3)] });
  await expect(edit).rejects.toThrow("holds the items of many calls");
  await client.call("tasks.edit", { id, priority: 9 });
  const view = { input: [note(1), note(2)], collected: { key: "ann" }, priority: 9 };
  expect(await client.call("tasks.get", { id })).toMatchObject(view);
});

test("a server without the definition refuses an item over HTTP", async () => {
  await using served = await serveDashboard();
  await using app = await createApp({ store: served.app.store, tasks: [digest()], logger: false });
  await app.createWorker().start();
  const call = { name: "notify", input: note(1), queue: "default" };
  const sent = createClient({ url: served.url }).call("tasks.enqueue", call);
  await expect(sent).rejects.toThrow(NEEDS_DEFINITION);
});

test("a store below layout 4 is refused", async () => {
  await using world = createWorld();
  await useThirdLayout(world.store);
  const refusal = /collected\(\) needs version 4.*etask store upgrade/;
  await expect(world.app([digest()])).rejects.toThrow(refusal);
  await expect(world.drive((await world.app()).addTasks([digest()]))).rejects.toThrow(refusal);
});
