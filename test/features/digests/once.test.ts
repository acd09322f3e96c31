/** An item is neither lost nor doubled. */
import { expect, test, vi } from "vitest";
import { defineEvent, defineTask, type EnqueuePartialError } from "../../../src/index.ts";
import { StoreUnavailableError } from "../../../src/store/store-errors.ts";
import { putting } from "../../support/commit-holds.ts";
import { losingAnswer } from "../../support/lost-answer.ts";
import { troubledApp, writtenKeys } from "../../support/troubled-store.ts";
import { createWorld, type World } from "../../support/world.ts";
import { digest, note, range, storedLists } from "./support.ts";

const LOST = { at: "after", error: new StoreUnavailableError("Lost.", "unknown") } as const;

/** An app that loses the answer to the commit with the item `n`, and is then cut off. */
async function appThatLoses(world: World, n: number, ...tasks: Parameters<typeof troubledApp>[1]) {
  const { app, store } = await troubledApp(world, tasks);
  store.trouble = (parts) => {
    const adds = writtenKeys(parts).some((key) => /^task\/.*#state$/.test(key));
    const values = parts.flatMap(({ writes }) => writes.map((it) => `${Object(it).value}`));
    if (!adds || !values.some((value) => value.includes(`"n":${n}`))) return undefined;
    store.trouble = undefined;
    store.away = true;
    return LOST;
  };
  return { app, store };
}

test("a repeated id adds nothing, although its list is gone", async () => {
  await using world = createWorld();
  const [notify, other] = [digest({ retention: 0 }), digest({ name: "other" })];
  const app = await world.app([notify, other]);
  const list = await notify.delay(note(1), { id: "<1@example.com>" });
  await notify.delay(note(2), { id: "2" });
  await notify.delay(note(2), { id: "2" });
  expect(await storedLists(app)).toEqual([[1, 2]]);
  await world.drive(app.createWorker().start());
  await world.until(async () => (await storedLists(app)).length === 0);
  const repeat = await notify.delay(note(1), { id: "<1@example.com>" });
  expect(repeat).toMatchObject({ id: list.id, created: false });
  expect(await storedLists(app)).toEqual([]);
  expect((await other.delay(note(1), { id: "2" })).created).toBe(true);
});

test("one id may name an item of each key", async () => {
  await using world = createWorld();
  const notify = digest({ tags: ({ user }) => [`user:${user}`] });
  const app = await world.app([notify]);
  const notes = [note(1), note(2, { user: "bob" })];
  const send = () => Promise.all(notes.map((each) => notify.delay(each, { id: "comment-7" })));
  const [lists, repeats] = [await send(), await send()];
  expect(await storedLists(app)).toEqual([[1], [2]]);
  expect(repeats.map(({ id }) => id)).toEqual(lists.map(({ id }) => id));
});

test.each([0, 1, 2])("item %i is added once if its answer is lost and others follow", async (n) => {
  await using world = createWorld();
  // As many writes as a list can need.
  const tags = range(8).map(String);
  const timed = { tags, expiresIn: "1h", totalTimeout: "1h", warnAfter: "2h" } as const;
  const [mine, theirs] = [digest(timed, { size: 2 }), digest(timed, { size: 2 })];
  const app = await world.app([theirs]);
  // A call first tries to begin a list, which is refused if there is one.
  let commits = 0;
  const hasItem = () => ++commits === (n === 0 ? 1 : 2);
  await world.app([mine], { decorate: losingAnswer(world, "task/", hasItem) });
  for (const earlier of range(n)) await theirs.delay(note(earlier));
  commits = 0;
  const sent = mine.delay(note(n));
  const answered = vi.fn();
  void sent.then(answered);
  await world.clock.advance(1_000);
  expect(answered).not.toHaveBeenCalled();
  for (const later of range(5).slice(n + 1)) await theirs.delay(note(later));
  expect((await world.drive(sent)).created).toBe(n !== 1);
  expect(await storedLists(app)).toEqual([[0, 1], [2, 3], [4]]);
});

test("an equal item of another call does not pass for one whose commit was lost", async () => {
  await using world = createWorld();
  const [mine, theirs] = [digest(), digest()];
  const app = await world.app([theirs]);
  let isDue = false;
  await world.app([mine], { decorate: losingAnswer(world, "task/", () => isDue) });
  const list = await theirs.delay(note(1));
  const held = await world.hold(putting(`task/${list.id}#spec`), () => mine.delay(note(2)));
  await theirs.delay(note(2));
  isDue = true;
  await held.release();
  expect(await storedLists(app)).toEqual([[1, 2, 2]]);
});

test("a handler's item is added once if its call waits through an outage", async () => {
  await using world = createWorld();
  const [mine, theirs] = [digest({}, { size: 2 }), digest({}, { size: 2 })];
  const sender = defineTask({ name: "sender", run: async () => (await mine.delay(note(2))).id });
  const other = await world.app([theirs]);
  const { app, store } = await appThatLoses(world, 2, mine, sender);
  const list = await theirs.delay(note(1));
  const sent = await sender.delay();
  await world.drive(app.createWorker().start());
  await world.until(() => store.away);
  await world.clock.advance(2_000);
  store.away = false;
  expect(await world.drive(sent.result())).toBe(list.id);
  expect(await storedLists(other)).toEqual([[1, 2]]);
});

test("resume() adds the missing items once, and in order", async () => {
  await using world = createWorld();
  const notify = digest();
  const { app, store } = await appThatLoses(world, 2, notify);
  const sent = notify.delayMany(range(5).map((n) => note(n)));
  const error = (await world.drive(sent.catch((thrown) => thrown))) as EnqueuePartialError;
  expect(error.missing.map(({ applied }) => applied)).toEqual(["unknown", "no", "no"]);
  store.away = false;
  await world.drive(error.resume());
  expect(await storedLists(app)).toEqual([range(5)]);
});

test.each([
  [{ id: "2" }, "Repeating the call is safe."],
  [{}, "may add the item twice, because it has no id"],
])("an unconfirmed call with %j says whether to repeat it", async (options, advice) => {
  await using world = createWorld();
  const notify = digest();
  const { store } = await appThatLoses(world, 2, notify);
  await notify.delay(note(1));
  await expect(world.drive(notify.delay(note(2), options))).rejects.toThrow(advice);
  store.away = false;
});

test("a repeated event, or a repeated request over HTTP, adds its item once", async () => {
  await using world = createWorld();
  const notify = digest();
  const app = await world.app([notify]);
  const commented = defineEvent("commented", (n: number, to) => {
    to.start(notify, note(n));
    to.start(notify, note(0), { id: "0" });
  });
  for (const n of [1, 1, 2]) {
    await world.drive(commented.send(n, { id: String(n) }));
    await app.tasks.enqueueOnce("01ARZ3NDEKTSV4RRFFQ69G5FAV", "notify", note(9), {});
  }
  expect(await storedLists(app)).toEqual([[1, 0, 9, 2]]);
});
