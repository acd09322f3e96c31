import { expect, test } from "vitest";
import { type Clock, realAs, systemClock } from "../base/time/clock.ts";
import { createMemoryStorage } from "../store/memory/index.ts";
import { put } from "../store/part.ts";
import { heartbeatKey } from "../task/keys/keyspace.ts";
import { encodeRecord } from "../task/records/records.ts";
import { createSeededRandom } from "../testing/seeded-random.ts";
import { aheadOfOthers, type BootTime, bootTime } from "./clock-doubt.ts";
import { steadyClock } from "./steady-clock.ts";

const DAY = 86_400_000;

/** The verdict of a Beat whose clock is `skewMs` ahead of the last leader's. */
async function judge(skewMs: number, boot: BootTime, rested = false): Promise<number> {
  const storage = createMemoryStorage({ clock: systemClock });
  const heartbeat = encodeRecord({ at: systemClock.now(), leader: "last", ...boot });
  storage.commit([{ guards: [], writes: [put(heartbeatKey("task/"), heartbeat)] }]);
  const now = () => systemClock.now() + skewMs;
  const clock = realAs(systemClock, { ...systemClock, now } satisfies Clock);
  return aheadOfOthers(storage.open(), { clock, random: createSeededRandom(1) }, rested);
}

test("clock doubt: on the same host, the uptime tells a leap from a time without a leader", async () => {
  const here = bootTime(systemClock);
  // Only Linux gives each boot an id.
  if (process.platform !== "linux") return expect(here).toEqual({});
  expect(here.boot).toMatch(/^[0-9a-f-]{36}$/);
  expect(Math.round((await judge(8 * DAY, here)) / DAY)).toBe(8);
  expect(await judge(30_000, here)).toBe(0);
  const pause = { ...here, upMs: (here.upMs ?? 0) - 8 * DAY };
  expect(await judge(8 * DAY, pause)).toBe(0);
});

test("clock doubt: alone, a Beat trusts its clock, at the latest when it has rested", async () => {
  expect(await judge(8 * DAY, {})).toBe(0);
  expect(await judge(8 * DAY, { boot: "another", upMs: 1 })).toBe(0);
  expect(await judge(8 * DAY, bootTime(systemClock), true)).toBe(0);
  expect(await judge(-8 * DAY, bootTime(systemClock))).toBe(0);
});

test("steady clock: it ignores a leap, and follows when its clock is set back", () => {
  let [wall, monotonic] = [1_000, 0];
  const leaps: number[] = [];
  const under = { ...systemClock, now: () => wall, monotonic: () => monotonic };
  const clock = steadyClock(under, (ms) => leaps.push(ms));
  const pass = (ms: number, leapMs = 0) => {
    wall += ms + leapMs;
    monotonic += ms;
    return clock.now();
  };
  expect([pass(5_000), pass(5_000, 30_000)]).toEqual([6_000, 41_000]);
  expect(leaps).toEqual([]);
  expect([pass(1_000, DAY), pass(1_000)]).toEqual([42_000, 43_000]);
  expect(leaps).toEqual([DAY, DAY]);
  expect([pass(1_000, -DAY), pass(1_000, -20_000)]).toEqual([44_000, 25_000]);
  expect(leaps).toHaveLength(2);
});
