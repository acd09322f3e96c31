import { channel } from "node:diagnostics_channel";
import { expect, onTestFinished, test } from "vitest";
import type { Events } from "../base/events/event-payloads.ts";
import { enqueuePart, receiptOf } from "../broker/enqueue/enqueue.ts";
import { checkSharing } from "../diagnosis/sharing.ts";
import { checkSpace } from "../diagnosis/space.ts";
import { createMemoryStorage } from "../store/memory/index.ts";
import { put } from "../store/part.ts";
import { prefixRange } from "../store/range.ts";
import type { Store } from "../store/store.ts";
import { StoreDeniedError } from "../store/store-errors.ts";
import type { OtherKeys, StoreUpkeep, StoreUsage } from "../store/upkeep.ts";
import { ADMISSION_KEY, heartbeatKey } from "../task/keys/keyspace.ts";
import { ensureLayout } from "../task/records/meta.ts";
import { encodeRecord } from "../task/records/records.ts";
import { createSeededRandom } from "../testing/seeded-random.ts";
import { createVirtualClock } from "../testing/virtual-clock.ts";
import { type BeatOptions, resolveBeatOptions } from "./beat-options.ts";
import { historyMsMax, runCompactor } from "./compactor.ts";
import { readDenied } from "./denied-compaction.ts";
import { HEARTBEAT_PREFIXES, runHeartbeat } from "./heartbeat.ts";
import { runSpaceWatch } from "./space.ts";

const NOTHING = new Uint8Array();

function setup() {
  const clock = createVirtualClock();
  const storage = createMemoryStorage({ clock });
  const compacted: number[] = [];
  let share = 0.1;
  let fileShare = 0.85;
  let quotaBytes: number | undefined = 1_000;
  let denied = false;
  const upkeep: StoreUpkeep = {
    compact: async (revision) => {
      if (denied) throw new StoreDeniedError("permission denied");
      compacted.push(revision);
      storage.compact(revision);
    },
    mayCompact: async () => !denied,
    usage: async (): Promise<StoreUsage | undefined> =>
      quotaBytes === undefined
        ? undefined
        : { usedBytes: share * quotaBytes, fileBytes: fileShare * quotaBytes, quotaBytes },
  };
  const memory = storage.open();
  const store: Store = Object.assign(memory, { upkeep });
  const ending = new AbortController();
  const world = { clock, random: createSeededRandom(1) };
  return {
    clock,
    storage,
    store,
    world,
    compacted,
    signal: ending.signal,
    write: () => storage.commit([{ guards: [], writes: [put("a", NOTHING)] }]),
    fill: (to: number, file = 0.85) => {
      share = to;
      fileShare = file;
    },
    deny: (whether: boolean) => {
      denied = whether;
    },
    withoutQuota: () => {
      quotaBytes = undefined;
    },
    end: async (...loops: readonly Promise<void>[]) => {
      ending.abort();
      await Promise.all(loops);
      expect(clock.untilNextTimer()).toBeUndefined();
    },
  };
}

/** Collects the events of a channel until the test ends. */
function heard<Name extends keyof Events>(name: Name): Events[Name][] {
  const events: Events[Name][] = [];
  const listen = (event: unknown) => events.push(event as Events[Name]);
  channel(name).subscribe(listen);
  onTestFinished(() => void channel(name).unsubscribe(listen));
  return events;
}

const THREE_MINUTES = { compactionMs: 180_000 };

test("compactor: keeps what is younger than its time, and compacts what is older", async () => {
  const { clock, storage, store, world, write, compacted, signal, end } = setup();
  const events = heard("etask:beat:compacted");
  const loop = runCompactor({ ...world, store, options: THREE_MINUTES }, signal);
  const revisions: number[] = [];
  for (let second = 0; second < 600; second += 10) {
    write();
    revisions.push(storage.revision);
    await clock.advance(10_000);
  }
  await end(loop);
  expect(compacted).toHaveLength(3);
  for (const [index, revision] of compacted.entries()) {
    const compactedAt = 180_000 * (index + 1);
    const youngest = revisions[(compactedAt - 180_000) / 10_000] ?? 0;
    expect(revision).toBeLessThanOrEqual(youngest);
    expect(revision).toBeGreaterThan(youngest - 4);
  }
  expect(events.map(({ revision }) => revision)).toEqual(compacted);
});

test("compactor: hurries when the store fills up, and keeps 30 s even then", async () => {
  const { clock, storage, store, world, write, compacted, signal, fill, end } = setup();
  fill(0.6);
  const loop = runCompactor({ ...world, store, options: THREE_MINUTES }, signal);
  for (let second = 0; second < 60; second += 1) {
    write();
    await clock.advance(1_000);
    for (const revision of compacted) expect(storage.revision - revision).toBeGreaterThan(25);
    compacted.length = 0;
  }
  fill(0.4);
  await clock.advance(100_000);
  expect(compacted).toEqual([]);
  await end(loop);
});

test("compactor: can be turned off, and is off where the store needs none", async () => {
  const { storage, store, world, signal } = setup();
  await runCompactor({ ...world, store, options: { compactionMs: undefined } }, signal);
  await runCompactor({ ...world, store: storage.open(), options: THREE_MINUTES }, signal);
});

/** A new namespace in a store whose other keys the test decides. */
async function setupGuest(otherKeys: OtherKeys, beat?: BeatOptions) {
  const all = setup();
  const { store, clock, world, signal } = all;
  const sharing = {
    prefix: "shop/",
    otherKeys: async () => otherKeys,
    getOutside: async () => undefined,
    ownBytes: async () => undefined,
  };
  Object.assign(store.upkeep ?? {}, { sharing });
  await ensureLayout(store, clock, []);
  const options = resolveBeatOptions(beat);
  const loops = [1, 2].map(() => runCompactor({ ...world, store, options }, signal));
  return { ...all, loops };
}

test.each(["some", "hidden"] as const)(
  "compactor: where other keys are %s, it warns once, and compacts only above half the quota",
  async (otherKeys) => {
    const warnings = heard("etask:beat:history-shared");
    const { clock, store, compacted, fill, loops, end } = await setupGuest(otherKeys);
    await clock.advance(1_800_000);
    expect({ compacted, warnings }).toEqual({ compacted: [], warnings: [{ otherKeys }] });
    expect(await historyMsMax(store)).toBeUndefined();
    fill(0.6);
    await clock.advance(40_000);
    expect(compacted).not.toEqual([]);
    await end(...loops);
  },
);

test.each([
  ["none", {}],
  ["some", { compaction: "3m" }],
] as const)("compactor: where other keys are %s, %j compacts early", async (otherKeys, beat) => {
  const warnings = heard("etask:beat:history-shared");
  const { clock, store, compacted, loops, end } = await setupGuest(otherKeys, beat);
  await clock.advance(200_000);
  await end(...loops);
  expect(compacted).not.toEqual([]);
  expect(warnings).toEqual([]);
  expect(await historyMsMax(store, beat)).toBe(380_000);
});

test("compactor: a guest that may not compact warns, and doctor promises nothing", async () => {
  const shared = heard("etask:beat:history-shared");
  const denied = heard("etask:beat:compaction-denied");
  const { clock, storage, store, compacted, deny, fill, loops, end } = await setupGuest("hidden");
  const doctor = async () =>
    JSON.stringify([await checkSpace(store, clock.now()), await checkSharing(store)]);
  const promise = /the Beat compacts|is now compacted/;
  deny(true);
  expect(await doctor()).toMatch("this user may not compact");
  await clock.advance(200_000);
  expect(await doctor()).toMatch("not-compacted");
  fill(0.6);
  expect(await doctor()).not.toMatch(promise);
  fill(0.1);
  await clock.advance(900_000);
  expect({ shared, denied }).toMatchObject({
    shared: [],
    denied: [{ overdue: false }, { overdue: true }],
  });

  storage.compact(storage.revision);
  expect(await doctor()).toMatch("something else compacts it");
  deny(false);
  await clock.advance(200_000);
  expect(await doctor()).toMatch(promise);
  expect(compacted).toEqual([]);
  await end(...loops);
});

test("compactor: a new leader that may compact ends the warning at once", async () => {
  const { clock, store, world, deny, signal, loops, end } = await setupGuest("hidden");
  deny(true);
  await clock.advance(200_000);
  expect(JSON.stringify(await checkSpace(store, clock.now()))).toMatch("not-compacted");
  deny(false);
  const next = runCompactor({ ...world, store, options: THREE_MINUTES }, signal);
  await clock.advance(1_000);
  expect(JSON.stringify(await checkSpace(store, clock.now()))).not.toMatch("not-compacted");
  await end(...loops, next);
});

test("compactor: two of them and an operator's do not disturb each other", async () => {
  const { clock, storage, store, world, write, compacted, signal, end } = setup();
  const loops = [1, 2].map(() => runCompactor({ ...world, store, options: THREE_MINUTES }, signal));
  for (let second = 0; second < 1_000; second += 10) {
    write();
    if (second === 500) storage.compact(storage.revision);
    await clock.advance(10_000);
  }
  await end(...loops);
  expect(compacted.length).toBeGreaterThan(8);
});

test("compactor: if it may not compact, it warns once, and once more when nobody else does", async () => {
  const { clock, storage, store, world, write, compacted, signal, deny, end } = setup();
  const failed = heard("etask:loop:failed");
  const events = heard("etask:beat:compaction-denied");
  deny(true);
  // Two leaders at once for a while, and a third one after them.
  const loops = [1, 2].map(() => runCompactor({ ...world, store, options: THREE_MINUTES }, signal));
  const minutes = async (count: number) => {
    for (let second = 0; second < count * 60; second += 10) {
      write();
      await clock.advance(10_000);
    }
  };
  await minutes(14);
  expect(events).toEqual([{ since: expect.any(Number), overdue: false }]);
  await minutes(4);
  loops.push(runCompactor({ ...world, store, options: THREE_MINUTES }, signal));
  await minutes(30);
  expect(events.slice(1)).toEqual([{ ...events[0], overdue: true }]);
  expect(await readDenied(store)).toMatchObject({ by: "told", kept: true });

  // As if etcd's own compaction had been turned on and off again.
  storage.compact(storage.revision);
  await minutes(60);
  expect(await readDenied(store)).toMatchObject({ by: "others", kept: true });
  expect(compacted).toEqual([]);
  deny(false);
  await minutes(4);
  expect(compacted).not.toEqual([]);
  expect(await readDenied(store)).toBeUndefined();
  expect({ said: events.length, failed }).toEqual({ said: 2, failed: [] });
  await end(...loops);
});

test("compactor: if it may not compact and the store is half full, it warns within a minute", async () => {
  const { clock, store, world, signal, deny, fill, end } = setup();
  const events = heard("etask:beat:compaction-denied");
  deny(true);
  fill(0.6);
  const loop = runCompactor({ ...world, store, options: THREE_MINUTES }, signal);
  await clock.advance(60_000);
  expect(events.map(({ overdue }) => overdue)).toEqual([false, true]);
  await end(loop);
});

test("compactor: one compaction by hand does not end the warnings", async () => {
  const { clock, storage, store, world, write, signal, fill, deny, end } = setup();
  const events = heard("etask:beat:compaction-denied");
  deny(true);
  const loop = runCompactor({ ...world, store, options: THREE_MINUTES }, signal);
  const warnings = async (minutes: number) => {
    const before = events.length;
    for (let minute = 0; minute < minutes; minute += 1) {
      write();
      await clock.advance(60_000);
    }
    return events.slice(before).map(({ overdue }) => overdue);
  };
  expect(await warnings(30)).toEqual([false, true]);
  storage.compact(storage.revision);
  expect(await warnings(20 * 60)).toEqual([]);
  expect(await warnings(5 * 60)).toEqual([true]);

  storage.compact(storage.revision);
  fill(0.6);
  expect(await warnings(30)).toEqual([true]);
  await end(loop);
});

test("space: refuses new tasks from 80 % on, and accepts them again below 70 %", async () => {
  const { clock, storage, store, world, signal, fill, end } = setup();
  const events = heard("etask:store:space");
  const loop = runSpaceWatch({ ...world, store, leader: "me" }, signal);
  const steps = [0.5, 0.79, 0.8, 0.75, 0.7, 0.69, 0.79];
  const refused: boolean[] = [];
  for (const share of steps) {
    fill(share);
    await clock.advance(6_000);
    refused.push(storage.get(ADMISSION_KEY) !== undefined);
  }
  await end(loop);
  expect(refused).toEqual([false, false, true, true, true, false, false]);
  expect(events).toEqual([
    { accepting: false, usedBytes: 800, quotaBytes: 1_000 },
    { accepting: true, usedBytes: 690, quotaBytes: 1_000 },
  ]);
});

test("space: a file at the quota also refuses new tasks, until it was defragmented", async () => {
  const { clock, storage, store, world, signal, fill, end } = setup();
  const loop = runSpaceWatch({ ...world, store, leader: "me" }, signal);
  const refused: boolean[] = [];
  for (const file of [0.94, 0.99, 0.96, 0.6]) {
    fill(0.3, file);
    await clock.advance(6_000);
    refused.push(storage.get(ADMISSION_KEY) !== undefined);
  }
  await end(loop);
  expect(refused).toEqual([false, true, true, false]);
});

test("space: a refused task fails with STORE_NEARLY_FULL, and nothing is written", async () => {
  const { clock, storage, store, world, signal, fill, end } = setup();
  fill(0.9);
  const loop = runSpaceWatch({ ...world, store, leader: "me" }, signal);
  await clock.advance(1_000);
  const sequence = "0".repeat(26);
  const spec = { id: "a", name: "t", queue: "q", priority: 5, createdAt: 1, sequence };
  const { revision } = storage;
  const [result] = await store.commit([enqueuePart(spec, encodeRecord(spec))]);
  expect(() => result && receiptOf(spec, result)).toThrow(
    expect.objectContaining({ code: "STORE_NEARLY_FULL", applied: "no" }),
  );
  expect(storage.revision).toBe(revision);
  await end(loop);
});

test("space: a new leader continues where the last one stopped, and two agree", async () => {
  const { clock, storage, store, world, signal, fill, end } = setup();
  const events = heard("etask:store:space");
  fill(0.9);
  const loops = ["a", "b"].map((leader) => runSpaceWatch({ ...world, store, leader }, signal));
  await clock.advance(10_000);
  const created = storage.get(ADMISSION_KEY)?.modRevision;
  loops.push(runSpaceWatch({ ...world, store, leader: "c" }, signal));
  await clock.advance(10_000);
  expect(storage.get(ADMISSION_KEY)?.modRevision).toBe(created);
  fill(0.1);
  await clock.advance(10_000);
  expect(storage.get(ADMISSION_KEY)).toBeUndefined();
  expect(events.map(({ accepting }) => accepting)).toEqual([false, true]);
  await end(...loops);
});

test("space: a store without a quota is never full, and one that lost it opens again", async () => {
  const { clock, storage, store, world, signal, fill, withoutQuota, end } = setup();
  await runSpaceWatch({ ...world, store: storage.open(), leader: "me" }, signal);
  fill(0.9);
  const loop = runSpaceWatch({ ...world, store, leader: "me" }, signal);
  await clock.advance(1_000);
  withoutQuota();
  await clock.advance(10_000);
  expect(storage.get(ADMISSION_KEY)).toBeUndefined();
  await end(loop);
});

test.each([
  ["each watched range", false, HEARTBEAT_PREFIXES],
  ["one key if watches are lossless", true, ["task/"]],
])("heartbeat: one commit every 10 s touches %s", async (_what, isLossless, prefixes) => {
  const { clock, storage, store, world, signal, end } = setup();
  Object.defineProperty(store, "hasLosslessWatches", { value: isLossless });
  const before = storage.revision;
  const loop = runHeartbeat({ ...world, store, leader: "me" }, signal);
  await clock.advance(60_000);
  await end(loop);
  expect(storage.revision - before).toBe(7);
  const { entries } = storage.range(prefixRange(""), {});
  expect(entries.map(({ key }) => key)).toEqual(prefixes.map(heartbeatKey).toSorted());
  expect(JSON.parse(Buffer.from(entries[0]?.value ?? NOTHING).toString())).toEqual({
    v: 1,
    leader: "me",
    at: clock.now(),
  });
});
