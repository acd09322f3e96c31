/** When a list is due, and when it takes no more items. */
import { expect, test } from "vitest";
import { collected, defineTask } from "../../../src/index.ts";
import { del, put } from "../../../src/store/part.ts";
import { prefixRange } from "../../../src/store/range.ts";
import { ADMISSION_KEY } from "../../../src/task/keys/keyspace.ts";
import { encodeRecord } from "../../../src/task/records/records.ts";
import { deleting, putting } from "../../support/commit-holds.ts";
import { troubledApp } from "../../support/troubled-store.ts";
import { createWorld } from "../../support/world.ts";
import { digest, MINUTE_MS, type Note, note, numbersIn, range, storedLists } from "./support.ts";

const OPTIONS = { key: ({ user }: Note) => user, wait: "10m" } as const;

test("a key's items run as one list, in order, `wait` after the first", async () => {
  await using world = createWorld();
  const notify = digest();
  const app = await world.app([notify]);
  await world.drive(app.createWorker().start());
  const dueAt = new Date(world.clock.now() + 10 * MINUTE_MS);
  const first = await notify.delay(note(1));
  await world.clock.advance(9 * MINUTE_MS);
  const [second, other] = [
    await notify.delay(note(2)),
    await notify.delay(note(3, { user: "bo" })),
  ];
  expect([first.enqueued, second.enqueued, second.id]).toEqual(["created", "joined", first.id]);
  const view = { state: "scheduled", dueAt, collected: { key: "ann" }, debounce: undefined };
  expect(await second.state()).toMatchObject(view);
  expect(JSON.stringify(await app.tasks.why(first.id))).toContain("collects items until then");
  expect(await world.drive(second.result())).toEqual([1, 2]);
  expect(world.clock.now() - dueAt.getTime()).toBeLessThan(2_000);
  expect((await other.state()).state).toBe("scheduled");
});

test.each([
  [1, [[0], [1], [2], [3], [4]], "pending"],
  [2, [[0, 1], [2, 3], [4]], "scheduled"],
])("a list with its size of %i is due at once, and takes no more", async (size, lists, last) => {
  await using world = createWorld();
  const notify = digest({}, { size });
  const app = await world.app([notify]);
  const handles = await notify.delayMany(range(5).map((n) => note(n)));
  expect(await storedLists(app)).toEqual(lists);
  const states = await Promise.all(handles.map(async (each) => (await each.state()).state));
  expect(states).toEqual([...Array(4).fill("pending"), last]);
});

test("a list stays within 64 KiB, and a larger item runs alone, at once", async () => {
  await using world = createWorld();
  const notify = digest();
  const app = await world.app([notify]);
  const sizes = [30_000, 30_000, 30_000, 200_000, 1];
  const handles = await notify.delayMany(sizes.map((it, n) => note(n, { text: "x".repeat(it) })));
  expect(await storedLists(app)).toEqual([[0, 1], [2], [3], [4]]);
  const states = await Promise.all(handles.map(async (each) => (await each.state()).state));
  expect(states).toEqual([...Array(4).fill("pending"), "scheduled"]);
});

test("lists, iterables and simultaneous calls keep their order, 100 items to a list", async () => {
  await using world = createWorld();
  const notify = digest({ limit: { key: ({ user }) => user, running: 1 } });
  const app = await world.app([notify]);
  const notes = range(150).map((n) => note(n));
  await world.drive(Promise.all(notes.slice(0, 50).map((each) => notify.delay(each))));
  await world.drive(notify.delayMany(notes.slice(50, 110), ({ n }) => ({ id: `note ${n}` })));
  const count = await world.drive(notify.delayMany(notes.slice(110).values()));
  expect(count).toEqual({ accepted: 40, created: 0 });
  expect(await storedLists(app)).toEqual([range(100), range(150).slice(100)]);
});

test("a retry gets the same items, and a failure blocks no later list", async () => {
  await using world = createWorld();
  const runs: number[][] = [];
  const retry = { attempts: 2, backoff: "constant", delay: "30m" } as const;
  const notify = collected({ name: "notify", retry }, OPTIONS, (notes) => {
    runs.push(numbersIn(notes));
    if (notes[0]?.n === 1) throw new Error("Mail is down.");
  });
  await world.drive((await world.app([notify])).createWorker().start());
  const failing = await notify.delay(note(1));
  await world.until(() => runs.length === 1);
  await notify.delay(note(2));
  await world.drive(failing.settle());
  expect(runs).toEqual([[1], [2], [1]]);
});

test("a list that a stopping worker has given back takes no more", async () => {
  await using world = createWorld();
  let hasRun = false;
  const notify = collected({ name: "notify" }, OPTIONS, async (_, { signal }) => {
    hasRun = true;
    await new Promise((_, reject) => signal.addEventListener("abort", () => reject(signal.reason)));
  });
  const app = await world.app([notify]);
  const worker = app.createWorker({ drain: 0 });
  await world.drive(worker.start());
  const list = await notify.delay(note(1));
  await world.until(() => hasRun);
  await world.drive(worker.stop());
  expect(await list.state()).toMatchObject({ state: "pending", attempt: 0 });
  await notify.delay(note(2));
  expect(await storedLists(app)).toEqual([[1], [2]]);
});

test("a due list grows until it is taken, even while a take is under way", async () => {
  await using world = createWorld();
  const notify = digest();
  const app = await world.app([notify]);
  const list = await notify.delay(note(1));
  await list.reschedule("now");
  expect((await notify.delay(note(2))).id).toBe(list.id);
  expect((await list.state()).state).toBe("pending");
  const take = await world.hold(deleting("ready/"), () => app.createWorker().start());
  await world.drive(notify.delay(note(3)));
  await take.release();
  expect(await world.drive(list.result())).toEqual([1, 2, 3]);
});

test("an item that comes during the promotion is kept", async () => {
  await using world = createWorld();
  const notify = digest();
  const app = await world.app([notify]);
  const list = await notify.delay(note(1));
  const promotion = await world.hold(putting("ready/"), () => app.createWorker().start());
  await world.drive(notify.delay(note(2)));
  await promotion.release();
  expect(await world.drive(list.result())).toEqual([1, 2]);
});

test("an item whose list is taken meanwhile begins the next", async () => {
  await using world = createWorld();
  const notify = digest();
  const app = await world.app([notify]);
  const list = await notify.delay(note(1));
  const late = await world.hold(putting(`task/${list.id}#spec`), () => notify.delay(note(2)));
  await world.drive(app.createWorker().start());
  expect(await world.drive(list.result())).toEqual([1]);
  expect(await world.drive((await late.release()).result())).toEqual([2]);
});

test("a rescheduled list keeps its time, also when it is full", async () => {
  await using world = createWorld();
  const notify = digest({}, { size: 3 });
  await world.app([notify]);
  const list = await notify.delay(note(1));
  const at = new Date(world.clock.now() + 60 * MINUTE_MS);
  await list.reschedule({ at });
  await notify.delayMany([note(2), note(3)]);
  expect(await list.state()).toMatchObject({ dueAt: at, input: [note(1), note(2), note(3)] });
});

test("any item's handle cancels the list, which takes no more after a retry", async () => {
  await using world = createWorld();
  const notify = digest();
  const app = await world.app([notify]);
  const first = await notify.delay(note(1));
  await (await notify.delay(note(2))).cancel();
  expect((await first.state()).state).toBe("cancelled");
  await first.retry();
  await notify.delay(note(3));
  expect(await storedLists(app)).toEqual([[1, 2], [3]]);
});

test("a list with a deadline takes no more once it is due", async () => {
  await using world = createWorld();
  const notify = digest({ expiresIn: "11m" });
  const app = await world.app([notify]);
  await notify.delayMany([note(1), note(2)]);
  await world.clock.advance(10 * MINUTE_MS);
  await notify.delay(note(3));
  expect(await storedLists(app)).toEqual([[1, 2], [3]]);
});

test("a nearly full store takes no item, unless a workflow sends it", async () => {
  await using world = createWorld();
  const notify = digest();
  const sender = defineTask({
    name: "sender",
    async run(_: undefined, ctx) {
      await ctx.step("begin", () => {});
      await ctx.step("send", () => notify.delay(note(3)));
    },
  });
  const app = await world.app([notify, sender], { beat: false });
  await notify.delay(note(1));
  const sent = await sender.delay(undefined);
  await world.store.commit([{ guards: [], writes: [put(ADMISSION_KEY, encodeRecord({}))] }]);
  await expect(notify.delay(note(2))).rejects.toMatchObject({ code: "STORE_NEARLY_FULL" });
  await world.drive(app.createWorker().start());
  await world.drive(sent.result());
  await world.store.commit([{ guards: [], writes: [del(ADMISSION_KEY)] }]);
  expect(await storedLists(app)).toEqual([[1, 3]]);
});

test("other tasks of the app need no read for a digest's sake", async () => {
  await using world = createWorld();
  const plain = defineTask({ name: "plain", run: () => {} });
  const { store } = await troubledApp(world, [digest(), plain]);
  store.reads.length = 0;
  await plain.delay();
  expect(store.reads).toEqual([]);
});

test("an erasure leaves no record with the key, also of full lists", async () => {
  await using world = createWorld();
  const notify = digest({ tags: ({ user }) => [`user:${user}`] }, { size: 2 });
  const app = await world.app([notify]);
  for (const n of range(5)) {
    await notify.delay(note(n, { user: "annabel" }), { id: `annabel's ${n}` });
    await world.clock.advance(10);
  }
  await world.drive(app.erase({ tag: "user:annabel" }));
  const { entries } = await world.store.range(prefixRange(""));
  const texts = entries.map(({ key, value }) => `${key} ${Buffer.from(value)}`);
  expect(texts.filter((text) => text.includes("annabel"))).toEqual([]);
});

test("under unfinished: 1, the list of a slow call runs after those that were stored first", async () => {
  await using world = createWorld();
  const lists: number[][] = [];
  const define = () =>
    collected<Note>(
      { name: "notify", limit: { key: ({ user }) => user, unfinished: 1 } },
      { ...OPTIONS, size: 2 },
      (notes) => void lists.push(numbersIn(notes)),
    );
  const [notify, elsewhere] = [define(), define()];
  const app = await world.app([notify]);
  await world.app([elsewhere]);
  const slow = await world.hold(putting("task/"), () => elsewhere.delay(note(2)));
  await world.clock.advance(1_000);
  for (const n of [0, 1]) await notify.delay(note(n));
  expect((await slow.release()).created).toBe(true);
  for (const n of [3, 4, 5]) await notify.delay(note(n));
  await world.drive(app.createWorker().start());
  await world.until(() => lists.length === 3);
  expect(lists.flat()).toEqual(range(6));
});
