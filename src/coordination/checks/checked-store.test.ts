import { expect, test } from "vitest";
import { StreamSubscription, StreamWatch } from "../../backend/stream-watch.ts";
import { watchTask } from "../../backend/watch-task.ts";
import { within } from "../../base/async/within.ts";
import { systemRandom } from "../../base/values/random.ts";
import { createMemoryStorage } from "../../store/memory/index.ts";
import { del, put } from "../../store/part.ts";
import { PassingStore } from "../../store/passing-store.ts";
import { prefixRange } from "../../store/range.ts";
import { replay } from "../../store/replay.ts";
import type { KeyRange, RangeOptions, WatchCheck, WatchOptions } from "../../store/store.ts";
import { StoreUnavailableError } from "../../store/store-errors.ts";
import { PREFIX } from "../../task/keys/families.ts";
import { heartbeatKey, taskKey } from "../../task/keys/keyspace.ts";
import { streamsPrefix } from "../../task/keys/stream-keys.ts";
import { AwaitedKeys } from "../../task/read/awaited-keys.ts";
import { encodeRecord } from "../../task/records/records.ts";
import { createVirtualClock } from "../../testing/virtual-clock.ts";
import { untilGone } from "../follower.ts";
import { NARROW_MAX } from "../topic-watches.ts";
import { withCheckedWatches } from "./checked-store.ts";

const MINUTE = 60_000;
const NOTHING = new Uint8Array();

/** A store whose watches can lose an event or fall silent, as with some server bugs. */
class FaultyStore extends PassingStore {
  opened = 0;
  reads = 0;
  counted = 0;
  /** This many of the first watches deliver nothing more. */
  silent = 0;
  lostKey: string | undefined;
  lostRevision: number | undefined;
  /** Resolves when a batch has arrived. */
  travel: ((signal?: AbortSignal) => Promise<void>) | undefined;
  isAway = false;

  override get hasLosslessWatches() {
    return false;
  }

  override async range(range: KeyRange, options?: RangeOptions) {
    if (this.isAway) throw new StoreUnavailableError("away", "no");
    const page = await super.range(range, options);
    this.reads += 1;
    this.counted += page.count ?? 0;
    return page;
  }

  override async *watch(range: KeyRange, options: WatchOptions) {
    const number = ++this.opened;
    for await (const batch of super.watch(range, options)) {
      await this.travel?.(options.signal);
      const events = batch.events.filter(
        ({ key, modRevision }) => key !== this.lostKey && modRevision !== this.lostRevision,
      );
      if (number > this.silent && events.length > 0) yield { ...batch, events };
    }
  }
}

function setup() {
  const clock = createVirtualClock();
  const storage = createMemoryStorage({ clock });
  const faulty = new FaultyStore(storage.open());
  const store = withCheckedWatches(faulty, clock, prefixRange("ready/"));
  const stop = new AbortController();
  const heard: string[] = [];
  const write = (key: string) => storage.commit([{ guards: [], writes: [put(key, NOTHING)] }]);
  const watch = async (prefix: string, check?: WatchCheck) => {
    const options = { after: storage.revision, signal: stop.signal, check };
    try {
      for await (const { events } of store.watch(prefixRange(prefix), options)) {
        heard.push(...events.map(({ key }) => key));
      }
    } catch (error) {
      heard.push((error as { code: string }).code);
    }
  };
  return {
    clock,
    storage,
    faulty,
    store,
    stop,
    heard,
    write,
    remove: (key: string) => storage.commit([{ guards: [], writes: [del(key)] }]),
    /** Watches a prefix that has `count` keys. */
    watch(prefix: string, count = 0, check?: WatchCheck) {
      for (let number = 0; number < count; number += 1) write(`${prefix}${number}`);
      void watch(prefix, check);
    },
  };
}

const RANGES = [
  { prefix: "worker/", count: 3 },
  { prefix: "worker/", count: 500 },
  { prefix: "ready/q/", count: 0 },
  { prefix: "ready/q/", count: 500 },
];

test.each([...RANGES, { prefix: "task/", count: 500, isHuge: true }])(
  "checked watches: a silent one is replaced without a gap: %o",
  async ({ prefix, count, ...check }) => {
    const { clock, faulty, heard, write, watch } = setup();
    watch(prefix, count, check);
    await clock.advance(MINUTE);
    write(`${prefix}a`);
    await clock.advance(1);
    faulty.silent = faulty.opened;
    const missed = "isHuge" in check ? ["b", "c", "~"] : ["b", "c"];
    for (const name of missed) write(prefix + name);
    await clock.advance(10_000);
    expect(heard).toEqual([`${prefix}a`]);
    await clock.advance(prefix.startsWith("ready/") ? 50_000 : 30_000);
    expect(heard).toEqual(["a", ...missed].map((name) => prefix + name));
  },
);

test.each(RANGES)("checked watches: a lost creation ends the watch: %o", async (range) => {
  const { clock, faulty, heard, write, watch } = setup();
  watch(range.prefix, range.count);
  await clock.advance(MINUTE);
  faulty.lostKey = `${range.prefix}lost`;
  for (const name of ["lost", "heard"]) write(range.prefix + name);
  await clock.advance(40_000);
  expect(heard).toEqual([`${range.prefix}heard`, "HISTORY_LOST"]);
});

test.each(["write", "remove"] as const)(
  "checked watches: a lost %s of an old key ends the watch, also before the first check",
  async (change) => {
    const made = setup();
    made.watch("worker/", 3);
    made.faulty.lostKey = "worker/1";
    made[change]("worker/1");
    made.write("worker/~");
    await made.clock.advance(30_000);
    expect(made.heard).toEqual(["worker/~", "HISTORY_LOST"]);
  },
);

test("checked watches: one whose replacement is silent too ends", async () => {
  const { clock, faulty, heard, write, watch } = setup();
  watch("worker/");
  faulty.silent = Number.POSITIVE_INFINITY;
  write("worker/a");
  await clock.advance(40_000);
  expect([heard, faulty.opened]).toEqual([["HISTORY_LOST"], 2]);
});

test.each([
  { prefix: "task/", isHuge: true },
  { prefix: "schedule/", isHuge: false },
])("checked watches: several silent ones in a row skip no change: %o", async (range) => {
  const { clock, faulty, heard, write, watch } = setup();
  const { prefix, isHuge } = range;
  const beatFor = async (ms: number) => {
    for (let at = 0; at < ms; at += 10_000) {
      write(`${prefix}~`);
      await clock.advance(10_000);
    }
  };
  watch(prefix, 500, { isHuge });
  await beatFor(MINUTE);
  faulty.silent = Number.POSITIVE_INFINITY;
  write(`${prefix}99`);
  await beatFor(2 * MINUTE);
  faulty.silent = faulty.opened;
  await beatFor(2 * MINUTE);
  expect(heard.filter((key) => key !== `${prefix}~`)).toEqual([`${prefix}99`]);
});

test("checked watches: a long stall skips no change, even without a Beat", async () => {
  const { clock, faulty, heard, write, watch } = setup();
  watch("task/", 1, { isHuge: true });
  const stall = clock.sleep(3 * MINUTE);
  // A watch that is aborted meanwhile ends at once.
  faulty.travel = (signal) => within(stall, { signals: signal ? [signal] : [] });
  write("task/a");
  await clock.advance(MINUTE);
  write("task/b");
  await clock.advance(3 * MINUTE);
  expect(heard).toEqual(["task/a", "task/b"]);
});

test.each([
  { name: "while all watches are silent", isRead: false },
  { name: "that a read has shown", isRead: true },
])("checked watches: a long backlog skips no change $name", async ({ isRead }) => {
  const { clock, faulty, heard, write, watch } = setup();
  watch("ready/q/", 20);
  watch("other", 0, { spotCheck() {} });
  await clock.advance(5_000);
  // After a change, the next check is a read.
  if (isRead) write("ready/q/heard");
  await clock.settle();
  if (isRead) faulty.lostKey = "ready/q/new";
  else faulty.silent = Number.POSITIVE_INFINITY;
  write("ready/q/new");
  for (let ms = 0; ms < 3 * MINUTE; ms += 10_000) {
    write("other");
    await clock.advance(10_000);
  }
  expect(heard).toContain("HISTORY_LOST");
});

test("checked watches: an awaited key is checked soon after many other waits end", async () => {
  const { clock, storage, faulty, store, heard, write, remove } = setup();
  await using keys = new AwaitedKeys(store, { clock, random: systemRandom }, (id) =>
    heard.push(id),
  );
  const many = Array.from({ length: 200 }, (_, number) => `b/${number}`);
  for (const key of ["a/1", ...many]) write(key);
  keys.set("one", ["a/1"], storage.revision);
  keys.set("many", many, storage.revision);
  await clock.advance(5_000);
  keys.delete("many");
  faulty.silent = faulty.opened;
  remove("a/1");
  await clock.advance(1_000);
  expect(heard).toEqual(["one"]);
});

test("checked watches: an awaited key that comes and goes in a silence is noticed", async () => {
  const { clock, storage, faulty, store, heard, write, remove } = setup();
  await using keys = new AwaitedKeys(store, { clock, random: systemRandom }, (id) =>
    heard.push(id),
  );
  write("other");
  const after = storage.revision;
  write("a/1");
  faulty.silent = 1;
  keys.set("one", ["a/1"], after);
  await clock.advance(500);
  remove("a/1");
  await clock.advance(5_000);
  expect(heard).toContain("one");
});

test("checked watches: a new one notices a lost event within its period", async () => {
  const { clock, faulty, store, stop, heard, write, remove } = setup();
  write("key");
  await clock.advance(5_200);
  faulty.silent = 1;
  void untilGone(store, { key: "key", checkMs: 10_000 }, stop.signal).then(() =>
    heard.push("gone"),
  );
  await clock.settle();
  remove("key");
  await clock.advance(10_000);
  expect(heard).toEqual(["gone"]);
});

test("checked watches: a slow replay does not count its range", async () => {
  const { clock, storage, faulty, store, write } = setup();
  for (let number = 0; number < 100; number += 1) write(`task/${number}`);
  faulty.travel = () => clock.sleep(3_000);
  const last = { after: storage.revision - 1, until: storage.revision, silenceMs: 5_000 };
  const replayed = replay(store, clock, prefixRange(""), last);
  await clock.advance(5_000);
  expect([(await replayed).events.length, faulty.counted]).toEqual([1, 0]);
});

test("checked watches: many readers of streams learn that a silence may hide chunks", async () => {
  const { clock, storage, faulty, store, write } = setup();
  const streams = new StreamWatch(store, { clock, random: systemRandom });
  write("other");
  const last = Object.assign(new StreamSubscription(), { since: storage.revision });
  for (let number = 0; number <= NARROW_MAX; number += 1) {
    streams.subscribe({ id: `t${number}` }, last);
  }
  await clock.settle();
  faulty.silent = Number.POSITIVE_INFINITY;
  write(`${streamsPrefix(`t${NARROW_MAX}`, 1)}chunk`);
  const writtenAt = storage.revision;
  await clock.advance(2 * MINUTE);
  faulty.silent = faulty.opened;
  await clock.advance(2 * MINUTE);
  // So the reader finds the chunk in the store.
  expect(last.since).toBeGreaterThanOrEqual(writtenAt);
  await streams.close();
});

test("checked watches: losses that cancel out in a burst end a backlog's watch", async () => {
  const { clock, storage, faulty, heard, write, remove, watch } = setup();
  watch("ready/q/", 1);
  await clock.advance(MINUTE);
  faulty.lostRevision = storage.revision + 1;
  storage.commit([{ guards: [], writes: [del("ready/q/0"), put("ready/q/lost", NOTHING)] }]);
  const burst = Array.from({ length: 300 }, (_, number) => `ready/q/n${number}`);
  for (const key of burst) write(key);
  for (const key of burst) remove(key);
  await clock.advance(2 * MINUTE);
  expect(heard.at(-1)).toBe("HISTORY_LOST");
});

test("checked watches: an event on its way to a quiet watch looks like no loss", async () => {
  const { clock, storage, faulty, heard, write, watch } = setup();
  watch("task/a", 1);
  await clock.advance(MINUTE);
  for (const key of ["other", "another"]) write(key);
  storage.compact(storage.revision);
  faulty.travel = () => clock.sleep(5_000);
  // The next check is at 80 s.
  await clock.advance(19_950);
  write("task/a1");
  await clock.advance(MINUTE);
  expect(heard).toEqual(["task/a1"]);
});

test("checked watches: a deletion that is lost and then compacted ends the watch", async () => {
  const { clock, storage, faulty, heard, write, remove, watch } = setup();
  watch("beat/", 1);
  faulty.silent = 1;
  remove("beat/0");
  for (const key of ["other", "another"]) write(key);
  storage.compact(storage.revision);
  await clock.advance(30_000);
  expect(heard).toEqual(["HISTORY_LOST"]);
});

test.each(RANGES)("checked watches: work and compactions look like no loss: %o", async (range) => {
  const { clock, storage, heard, write, remove, watch } = setup();
  watch(range.prefix, range.count);
  const revisions: number[] = [];
  for (let step = 0; step < 120; step += 1) {
    write("other");
    // Ten busy minutes, and ten quiet ones.
    for (let number = 0; number < (step < 60 ? 9 : 0); number += 1) {
      write(`${range.prefix}n${step + number}`);
      remove(`${range.prefix}n${step}`);
    }
    revisions.push(storage.revision);
    if (step >= 18) storage.compact(revisions[step - 18] ?? 0);
    await clock.advance(10_000);
  }
  expect(heard).not.toContain("HISTORY_LOST");
  expect(heard.length).toBeGreaterThan(540);
});

test.each([
  { lostKey: undefined, expected: ["queue/a", "queue/~"] },
  { lostKey: "queue/a", expected: ["queue/~", "HISTORY_LOST"] },
])("checked watches: an early compaction neither feigns nor hides a loss: %o", async (given) => {
  const { clock, storage, faulty, heard, write, watch } = setup();
  watch("queue/", 1);
  if (!given.lostKey) watch("quiet/", 1);
  faulty.lostKey = given.lostKey;
  await clock.advance(5_000);
  for (const key of ["queue/a", "other"]) write(key);
  await clock.settle();
  storage.compact(storage.revision);
  write("queue/~");
  await clock.advance(MINUTE);
  expect(heard).toEqual(given.expected);
});

test("checked watches: a task's watch that begins again repeats no state", async () => {
  const { clock, storage, store, stop, write } = setup();
  const id = "01MBAK1Z738BZ153HF73Z0XW79";
  const spec = encodeRecord({ id, name: "job", queue: "q", priority: 5, createdAt: 1 });
  storage.commit([{ guards: [], writes: [put(taskKey(id, "spec"), spec)] }]);
  const seen: string[] = [];
  const watching = (async () => {
    const options = { signal: stop.signal, unfinishedAt: () => undefined };
    for await (const task of watchTask(store, id, options)) seen.push(task.id);
  })();
  await clock.settle();
  for (const key of ["other", "another"]) write(key);
  storage.compact(storage.revision);
  await clock.advance(MINUTE);
  stop.abort();
  await watching;
  expect(seen).toEqual([id]);
});

test("checked watches: empty backlogs share a read, and an idle store no count", async () => {
  const { clock, faulty, write, watch } = setup();
  for (let queue = 10; queue < 60; queue += 1) watch(`ready/q${queue}/`);
  watch("ready/q9/", 500);
  await clock.advance(MINUTE);
  Object.assign(faulty, { reads: 0, counted: 0 });
  for (let beat = 0; beat < 60; beat += 1) {
    write(heartbeatKey(PREFIX.task));
    await clock.advance(10_000);
  }
  expect(faulty.counted).toBe(0);
  expect(faulty.reads).toBe(2 * 15);
});

test("checked watches: in a busy store, a long backlog is counted and not replayed", async () => {
  const { clock, faulty, write, watch } = setup();
  watch("ready/q/", 500);
  for (let second = 0; second < 300; second += 1) {
    for (let number = 0; number < 10; number += 1) write("other");
    await clock.advance(1_000);
  }
  expect(faulty.opened).toBe(1);
  expect(faulty.counted).toBeGreaterThan(7 * 500);
});

test.each([
  { name: "statistics", writes: [put(`${PREFIX.stat}a`, NOTHING)], counted: 0 },
  { name: "an expiry", writes: [del(`${PREFIX.expire}a`), del("task/a")], counted: 0 },
  { name: "a retry", writes: [del(`${PREFIX.expire}a`), put("task/a", NOTHING)], counted: 500 },
  { name: "another deletion", writes: [del("task/a")], counted: 500 },
  { name: "lost statistics", writes: [put(`${PREFIX.stat}lost`, NOTHING)], counted: 500 },
])("checked watches: only upkeep leaves a store idle: $name", async ({ writes, counted }) => {
  const { clock, storage, faulty, write, watch } = setup();
  for (const key of [`${PREFIX.expire}a`, "task/a"]) write(key);
  watch("ready/q/", 500);
  await clock.advance(MINUTE);
  Object.assign(faulty, { counted: 0, lostKey: `${PREFIX.stat}lost` });
  storage.commit([{ guards: [], writes }]);
  await clock.advance(2 * MINUTE);
  expect(faulty.counted).toBe(counted);
});

test("checked watches: a huge range is never read, but its consumer may read parts", async () => {
  const { clock, faulty, write, watch } = setup();
  let spotChecks = 0;
  watch("task/", 0, { isHuge: true, everyMs: () => 5_000, spotCheck: () => (spotChecks += 1) });
  for (let beat = 0; beat < 6; beat += 1) {
    write("task/~");
    await clock.advance(10_000);
  }
  expect([faulty.reads, faulty.opened, spotChecks]).toEqual([0, 1, 12]);
});

test("checked watches: a store that is away is asked again in the next round", async () => {
  const { clock, faulty, heard, write, watch } = setup();
  watch("worker/");
  Object.assign(faulty, { silent: 1, isAway: true });
  write("worker/a");
  await clock.advance(MINUTE);
  expect(heard).toEqual([]);
  faulty.isAway = false;
  await clock.advance(20_000);
  expect(heard).toEqual(["worker/a"]);
});

test("checked watches: one that has ended leaves no timer", async () => {
  const { clock, stop, heard, watch } = setup();
  watch("worker/");
  watch("queue/", 0, { everyMs: () => 1_000 });
  await clock.advance(MINUTE);
  stop.abort();
  await clock.settle();
  expect([clock.untilNextTimer(), heard]).toEqual([undefined, []]);
});

test("checked watches: an aborted one leaves no timer, even if nobody reads on", async () => {
  const { clock, store, stop, write } = setup();
  const watch = store.watch(prefixRange("worker/"), { after: 0, signal: stop.signal });
  write("worker/a");
  await watch[Symbol.asyncIterator]().next();
  stop.abort();
  await clock.advance(MINUTE);
  expect(clock.untilNextTimer()).toBeUndefined();
});

test("checked watches: a lossless store gets none", () => {
  const { clock, storage } = setup();
  const lossless = storage.open();
  expect(withCheckedWatches(lossless, clock)).toBe(lossless);
});
