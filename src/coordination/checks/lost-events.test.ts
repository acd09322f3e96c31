/** Each kind of loss is noticed in time, wherever in a range or among the waits it happens. */
import * as fc from "fast-check";
import { expect, onTestFinished, test } from "vitest";
import { LossyStore } from "../../../test/support/lossy-store.ts";
import { StreamSubscription, StreamWatch } from "../../backend/stream-watch.ts";
import { Waiters } from "../../backend/waiters.ts";
import { createMemoryStorage } from "../../store/memory/index.ts";
import { del, put, type Write } from "../../store/part.ts";
import { PassingStore } from "../../store/passing-store.ts";
import { prefixRange } from "../../store/range.ts";
import type { KeyRange, RangeOptions } from "../../store/store.ts";
import { heartbeatKey, taskKey } from "../../task/keys/keyspace.ts";
import { streamsPrefix } from "../../task/keys/stream-keys.ts";
import { encodeRecord } from "../../task/records/records.ts";
import { createSeededRandom } from "../../testing/seeded-random.ts";
import { createVirtualClock } from "../../testing/virtual-clock.ts";
import { RangeFollower } from "../follower.ts";
import { NARROW_MAX } from "../topic-watches.ts";
import { withCheckedWatches } from "./checked-store.ts";
import { PUTS_MAX } from "./key-tally.ts";

const MINUTE = 60_000;
const NOTHING = new Uint8Array();
const HEARTBEATS = ["task/", "permit/"].map((prefix) => put(heartbeatKey(prefix), NOTHING));

class CountingStore extends PassingStore {
  reads = 0;

  override range(range: KeyRange, options?: RangeOptions) {
    this.reads += 1;
    return super.range(range, options);
  }
}

function setup(hasBeat = true) {
  const clock = createVirtualClock();
  const storage = createMemoryStorage({ clock });
  const lossy = new LossyStore(storage.open());
  const counting = new CountingStore(lossy);
  const commit = (...writes: Write[]) => void storage.commit([{ guards: [], writes }]);
  const revisions: number[] = [];
  const beat = () => {
    commit(...HEARTBEATS);
    revisions.push(storage.revision);
    // The Beat keeps three minutes of history.
    if (revisions.length > 18) storage.compact(revisions.shift() ?? 0);
    clock.after(10_000, beat);
  };
  if (hasBeat) beat();
  return {
    clock,
    storage,
    lossy,
    counting,
    commit,
    runtime: { clock, random: createSeededRandom(1) },
    store: withCheckedWatches(counting, clock, prefixRange("ready/")),
    /** No watch delivers these changes, not even in a replay. */
    lose(...writes: Write[]) {
      const revision = storage.revision + 1;
      const before = lossy.loses;
      lossy.loses = (event) => event.modRevision === revision || before(event);
      commit(...writes);
    },
    /** No watch of the prefix delivers anything for this time, not even a new one. */
    silence(prefix: string, ms: number) {
      const until = clock.monotonic() + ms;
      lossy.loses = ({ key }) => key.startsWith(prefix) && clock.monotonic() < until;
    },
  };
}

type World = ReturnType<typeof setup>;

/** Keeps a copy of the revisions of a range's keys, as a follower does. */
function copyOf({ storage, store }: World, prefix: string) {
  const range = prefixRange(prefix);
  const stored = () => {
    const all = new Map<string, number>();
    for (let start = range.start, more = true; more;) {
      const page = storage.range({ ...range, start }, {});
      for (const { key, modRevision } of page.entries) all.set(key, modRevision);
      start = `${page.entries.at(-1)?.key}\0`;
      more = page.more;
    }
    return all;
  };
  let copy = stored();
  let lists = 0;
  const stop = new AbortController();
  onTestFinished(() => stop.abort());
  void new RangeFollower().run(range, stop.signal, async (signal) => {
    copy = stored();
    lists += 1;
    for await (const { events } of store.watch(range, { after: storage.revision, signal })) {
      for (const { type, key, modRevision } of events) {
        if (type === "put") copy.set(key, modRevision);
        else copy.delete(key);
      }
    }
  });
  return {
    lists: () => lists,
    wrongKeys() {
      const real = stored();
      return [...real.keys(), ...copy.keys()].filter((key) => real.get(key) !== copy.get(key));
    },
  };
}

function fill({ commit }: World, prefix: string, count: number): string[] {
  const keys = Array.from({ length: count }, (_, n) => prefix + String(n).padStart(5, "0"));
  for (const key of keys) commit(put(key, NOTHING));
  return keys;
}

/** What is lost at one key of a range. */
const LOSSES = {
  put: ({ lose }, key) => lose(put(`${key}+`, NOTHING)),
  delete: ({ lose }, key) => lose(del(key)),
  overwrite: ({ lose }, key) => lose(put(key, NOTHING)),
  "put and delete": ({ lose }, key) => lose(del(key), put(`${key}+`, NOTHING)),
  "put and delete, and the new key goes"({ lose, commit }, key) {
    lose(del(key), put(`${key}+`, NOTHING));
    commit(del(`${key}+`));
  },
  "everything for ten minutes"({ silence, commit }, key, prefix) {
    silence(prefix, 10 * MINUTE);
    commit(del(key), put(`${key}+`, NOTHING));
  },
} satisfies Record<string, (world: World, key: string, prefix: string) => void>;

const RANGE_CASES = Object.entries(LOSSES).flatMap(([loss, cause]) =>
  ["ready/q/", "permit/"].map((prefix) => ({ loss, cause, prefix })),
);

test.each(RANGE_CASES)("lost events: $loss, at any key of $prefix", async (given) => {
  const { loss, cause, prefix } = given;
  const situation = fc.record({
    count: fc.constantFrom(3, 15, 17, 40, 300),
    position: fc.nat(),
    afterMs: fc.nat(20 * MINUTE),
    hasBeat: fc.boolean(),
    isLast: fc.boolean(),
  });
  const property = fc.property(situation, async (drawn) => {
    const world = setup(drawn.hasBeat);
    const keys = fill(world, prefix, drawn.count);
    const copy = copyOf(world, prefix);
    // Before its first listing, a backlog does not show a key that is gone without a trace.
    const leavesNoTrace = loss.endsWith("goes") && prefix === "ready/q/";
    await world.clock.advance(drawn.afterMs);
    if (leavesNoTrace) world.commit(put("other", NOTHING));
    if (leavesNoTrace) await world.clock.advance(9 * MINUTE);
    cause(world, keys[drawn.position % keys.length] ?? "", prefix);
    if (!drawn.isLast) world.commit(put(`${prefix}heard`, NOTHING));
    await world.clock.advance(15 * MINUTE);
    expect(copy.wrongKeys()).toEqual([]);
  });
  await fc.assert(property, { numRuns: 15 });
});

test.each([0, 999, 1_000, 2_499])("lost events: at key %i of several pages", async (position) => {
  const world = setup();
  const keys = fill(world, "ready/q/", 2_500);
  const copy = copyOf(world, "ready/q/");
  world.commit(put("ready/q/heard", NOTHING));
  await world.clock.advance(20 * MINUTE);
  expect(copy.lists()).toBe(1);
  LOSSES["put and delete"](world, keys[position] ?? "");
  await world.clock.advance(15 * MINUTE);
  expect(copy.wrongKeys()).toEqual([]);
});

test("lost events: before more puts than a check remembers", async () => {
  const world = setup();
  const keys = fill(world, "ready/q/", 40);
  const copy = copyOf(world, "ready/q/");
  await world.clock.advance(MINUTE);
  LOSSES["put and delete"](world, keys[30] ?? "");
  fill(world, "ready/q/n", PUTS_MAX + 1);
  await world.clock.advance(15 * MINUTE);
  expect(copy.wrongKeys()).toEqual([]);
});

/** Awaits tasks, which begin to be awaited all at once. */
function awaiting(world: World, count: number) {
  const waiters = new Waiters(world.store, world.runtime);
  onTestFinished(() => waiters.close());
  const ended = new Map<string, unknown>();
  const ids = Array.from({ length: count }, (_, number) => `t${number}`);
  const enqueue = (id: string) => world.commit(put(taskKey(id, "spec"), NOTHING));
  const wait = (id: string, openAt = world.storage.revision) =>
    void waiters.wait(id, openAt).then(
      (state) => ended.set(id, state?.result ?? "removed"),
      () => {},
    );
  for (const id of ids) enqueue(id);
  for (const id of ids) wait(id);
  return { ids, ended, enqueue, wait };
}

const END = encodeRecord({ state: "succeeded", attempt: 1, worker: "w", at: 1, result: "done" });
const end = (id: string) => put(taskKey(id, "state"), END);
const removal = (id: string) => [del(taskKey(id, "spec")), del(taskKey(id, "state"))];

const RESULT_CASES = ["stays", "splits", "begins later"].flatMap((wide) =>
  ["end", "removal", "silence"].map((loss) => ({ wide, loss })),
);

test.each(RESULT_CASES)("lost events: a result's $loss, if the wide watch $wide", async (given) => {
  const { wide, loss } = given;
  const situation = fc.record({
    position: fc.nat(),
    afterMs: fc.nat(MINUTE),
    laterMs: fc.nat(30_000),
    hasBeat: fc.boolean(),
  });
  const property = fc.property(situation, async ({ position, afterMs, laterMs, hasBeat }) => {
    const world = setup(hasBeat);
    const { ids, ended, enqueue, wait } = awaiting(world, wide === "begins later" ? 20 : 120);
    const id = ids[position % ids.length] ?? "";
    await world.clock.advance(afterMs);
    if (loss === "silence") world.silence("task/", 10 * MINUTE);
    if (loss === "silence") world.commit(end(id));
    else world.lose(...(loss === "end" ? [end(id)] : removal(id)));
    await world.clock.advance(laterMs);
    if (wide === "splits") for (const other of ids) if (other !== id) world.commit(end(other));
    for (let number = 0; number < (wide === "begins later" ? 120 : 0); number += 1) {
      enqueue(`later${number}`);
      wait(`later${number}`);
    }
    await world.clock.advance(45_000 - laterMs);
    expect(ended.get(id)).toBe(loss === "removal" ? "removed" : "done");
    if (wide !== "splits") expect(ended.size).toBe(1);
  });
  await fc.assert(property, { numRuns: 10 });
});

test("lost events: an end that the wide watch has lost before the wait began", async () => {
  const world = setup();
  const { ended, enqueue, wait } = awaiting(world, 120);
  await world.clock.advance(MINUTE);
  for (const id of ["ended", "removed"]) enqueue(id);
  const openAt = world.storage.revision;
  world.lose(end("ended"), ...removal("removed"));
  await world.clock.advance(MINUTE);
  for (const id of ["ended", "removed"]) wait(id, openAt);
  await world.clock.advance(45_000);
  expect(Object.fromEntries(ended)).toEqual({ ended: "done", removed: "removed" });
});

test.each([true, false])("lost events: a replay brings a removed result; Beat: %s", async (has) => {
  for (let afterMs = 1_000; afterMs < 40_000; afterMs += 3_100) {
    const world = setup(has);
    const { ended } = awaiting(world, 120);
    await world.clock.advance(afterMs);
    // Only the present watch falls silent.
    world.lossy.silenceOpenWatches();
    world.commit(end("t7"));
    world.commit(...removal("t7"));
    await world.clock.advance(45_000);
    expect(Object.fromEntries(ended)).toEqual({ t7: "done" });
  }
});

test("lost events: a wait costs a read a round, and none while the store is idle", async () => {
  const world = setup();
  awaiting(world, 500);
  await world.clock.advance(MINUTE + 1);
  world.counting.reads = 0;
  await world.clock.advance(10 * MINUTE);
  expect(world.counting.reads).toBe(30);
  world.counting.reads = 0;
  world.commit(put("other", NOTHING));
  await world.clock.advance(20_000);
  expect(world.counting.reads).toBe(1 + 500);
});

test.each([
  { count: 5, chunks: 0, stay: 5 },
  { count: 5, chunks: 40, stay: 5 },
  { count: NARROW_MAX + 20, chunks: 0, stay: NARROW_MAX + 20 },
  { count: NARROW_MAX + 20, chunks: 40, stay: NARROW_MAX + 20 },
  { count: NARROW_MAX + 20, chunks: 3, stay: 1 },
])("lost events: the reader of a stream is sent to the store: %o", async (given) => {
  const world = setup();
  const streams = new StreamWatch(world.store, world.runtime);
  onTestFinished(() => streams.close());
  const prefixOf = (number: number) => streamsPrefix(`t${number}`, 1);
  const last = given.count - 1;
  fill(world, prefixOf(last), given.chunks);
  const readers = Array.from({ length: given.count }, (_, number) => {
    const updates = Object.assign(new StreamSubscription(), { since: world.storage.revision });
    return { updates, subscribed: streams.subscribe({ id: `t${number}` }, updates) };
  });
  await world.clock.advance(MINUTE);
  world.lose(put(`${prefixOf(last)}lost`, NOTHING));
  const lostAt = world.storage.revision;
  world.commit(put(`${prefixOf(0)}heard`, NOTHING));
  await world.clock.settle();
  for (const { subscribed } of readers.slice(0, -given.stay)) subscribed[Symbol.dispose]();
  await world.clock.advance(45_000);
  expect(readers[last]?.updates.since).toBeGreaterThanOrEqual(lostAt);
});

test("lost events: a silent watch of all streams is replaced", async () => {
  const world = setup();
  const streams = new StreamWatch(world.store, world.runtime);
  onTestFinished(() => streams.close());
  const updates = Object.assign(new StreamSubscription(), { since: world.storage.revision });
  for (let number = 0; number <= NARROW_MAX; number += 1) {
    streams.subscribe({ id: `t${number}` }, updates);
  }
  await world.clock.advance(MINUTE);
  world.lossy.silenceOpenWatches();
  const prefix = streamsPrefix(`t${NARROW_MAX}`, 1);
  world.commit(put(`${prefix}unheard`, NOTHING));
  await world.clock.advance(45_000);
  updates.take();
  world.commit(put(`${prefix}heard`, NOTHING));
  await world.clock.settle();
  expect(updates.take().map(({ key }) => key)).toEqual([`${prefix}heard`]);
});
