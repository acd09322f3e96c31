import { expect, test } from "vitest";
import { createMemoryStorage, type MemoryStorage } from "../store/memory/index.ts";
import { del, put } from "../store/part.ts";
import type { Entry } from "../store/store.ts";
import { dueKey, dueRange, dueTime, idOfDueKey } from "../task/keys/keyspace.ts";
import { createSeededRandom } from "../testing/seeded-random.ts";
import { createVirtualClock, type VirtualClock } from "../testing/virtual-clock.ts";
import { runTimedIndex, type TimedIndex } from "./timed-index.ts";

/** Handles the index until the returned function is called. */
function look(storage: MemoryStorage, clock: VirtualClock, index: TimedIndex) {
  const ended = new AbortController();
  const world = { clock, random: createSeededRandom(1) };
  const looking = runTimedIndex(storage.open(), world, index, ended.signal);
  return () => {
    ended.abort();
    return looking;
  };
}

test("timed index: unhandled entries are passed on again a second later", async () => {
  const clock = createVirtualClock();
  const storage = createMemoryStorage({ clock });
  const writes = [put(dueKey(clock.now() + 100, "a"), new Uint8Array())];
  storage.commit([{ guards: [], writes }]);
  const handedOut: number[] = [];
  const index = {
    name: "test",
    range: dueRange,
    timeOf: dueTime,
    handle: async () => {
      handedOut.push(clock.now());
      return false;
    },
  };
  const end = look(storage, clock, index);
  await clock.advance(5_000);
  await end();
  const pauses = handedOut.slice(1).map((at, n) => at - (handedOut[n] ?? 0));
  expect(pauses.length).toBeGreaterThanOrEqual(3);
  expect(Math.min(...pauses)).toBeGreaterThanOrEqual(750);
  expect(Math.max(...pauses)).toBeLessThanOrEqual(1_250);
});

test("timed index: urgent entries go before thousands that were due earlier", {
  tags: "long",
}, async () => {
  const clock = createVirtualClock();
  const storage = createMemoryStorage({ clock });
  const due = clock.now() + 100;
  const add = (at: number, id: string, priority: number) =>
    storage.commit([{ guards: [], writes: [put(dueKey(at, id), new Uint8Array([priority]))] }]);
  for (let n = 0; n < 3_000; n++) add(due, `mail-${n}`, 5);
  add(due, "urgent-as-well", 9);
  // Comes due while the first ones are handled.
  add(due + 50, "urgent-a-little-later", 9);
  const handedOut: string[] = [];
  const index = {
    name: "test",
    range: dueRange,
    timeOf: dueTime,
    priorityOf: ({ value }: Entry) => value[0] ?? 0,
    handle: async (entries: readonly Entry[], now: number) => {
      for (const { key } of entries) expect(dueTime(key)).toBeLessThanOrEqual(now);
      handedOut.push(...entries.map(({ key }) => idOfDueKey(key) ?? key));
      for (const { key } of entries) storage.commit([{ guards: [], writes: [del(key)] }]);
      await new Promise<void>((done) => clock.after(100, done));
      return true;
    },
  };
  const end = look(storage, clock, index);
  await clock.advance(5_000);
  await end();
  expect(handedOut[0]).toBe("urgent-as-well");
  expect(handedOut.indexOf("urgent-a-little-later")).toBeLessThanOrEqual(200);
  expect(handedOut).toHaveLength(3_002);
  expect(new Set(handedOut).size).toBe(3_002);
});

test("timed index: late additions are served even under overload", async () => {
  const clock = createVirtualClock();
  const storage = createMemoryStorage({ clock });
  const begin = clock.now();
  const add = (at: number, id: string) =>
    storage.commit([{ guards: [], writes: [put(dueKey(at, id), new Uint8Array())] }]);
  // 4,000 per second come due, and 2,000 per second are handled.
  for (let n = 0; n < 40_000; n++) add(begin + 100 + Math.floor(n / 4), `mail-${n}`);
  let lateAt: number | undefined;
  const index = {
    name: "test",
    range: dueRange,
    timeOf: dueTime,
    handle: async (entries: readonly Entry[], now: number) => {
      if (entries.some(({ key }) => idOfDueKey(key) === "late")) lateAt = now;
      for (const { key } of entries) storage.commit([{ guards: [], writes: [del(key)] }]);
      await new Promise<void>((done) => clock.after(100, done));
      return true;
    },
  };
  const end = look(storage, clock, index);
  await clock.advance(3_000);
  add(begin + 100, "late");
  await clock.advance(3_000);
  await Promise.all([end(), clock.advance(200)]);
  expect(lateAt).toBeLessThan(begin + 5_500);
});
