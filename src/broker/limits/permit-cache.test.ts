import { expect, test } from "vitest";
import type { LimitRecord, LimitSettings } from "../../task/records/limit-record.ts";
import { encodeRecord } from "../../task/records/records.ts";
import { PermitCache } from "./permit-cache.ts";

const LIMIT: LimitRecord = { name: "order", key: "a", kind: "running", count: 5 };

function entry(key: string, record: object, modRevision: number) {
  const value = encodeRecord(record);
  return { key, value, modRevision, createRevision: modRevision, version: 1 };
}

function settings(count: number, modRevision: number) {
  return entry("limit/order", { kind: "running", count } satisfies LimitSettings, modRevision);
}

test("permit cache: a number counts only once all permits are known that were given before", () => {
  const cache = new PermitCache();
  cache.advanceTo(10);
  cache.noteSettings("order", settings(1, 12));
  expect(cache.obstacle([LIMIT], 0)).toEqual({
    semaphore: "order/a",
    until: Number.POSITIVE_INFINITY,
  });
  // It was given while the number was higher, and one may be out.
  cache.noteEntry(entry("permit/order/a#4", { id: "t", worker: "w" }, 11));
  expect(cache.advanceTo(12)).toBe(true);
  expect(cache.reserve([LIMIT], 0)).toBeUndefined();
  cache.noteDeletion("permit/order/a#4", 13);
  expect(cache.advanceTo(13)).toBe(false);
  expect(cache.reserve([LIMIT], 0)?.wanted).toMatchObject([{ key: "permit/order/a#0" }]);
});

test("permit cache: after its settings are removed, a limit waits until earlier permits are known", () => {
  const cache = new PermitCache();
  cache.noteSettings("order", settings(9, 8));
  cache.advanceTo(10);
  cache.noteSettings("order", undefined, 12);
  expect(cache.obstacle([LIMIT], 0)).toEqual({
    semaphore: "order/a",
    until: Number.POSITIVE_INFINITY,
  });
  expect(cache.advanceTo(12)).toBe(true);
  expect(cache.obstacle([LIMIT], 0)).toBeUndefined();
});

test("permit cache: a past start that is removed while somebody asks for it is known to be gone", () => {
  const limit: LimitRecord = { name: "call", key: "a", kind: "starts", count: 1, perMs: 1_000 };
  const removals = [
    (cache: PermitCache) => cache.noteDeletion("permit/call/a#0", 12),
    (cache: PermitCache) => cache.resetPermits([]),
  ];
  for (const remove of removals) {
    const cache = new PermitCache();
    cache.advanceTo(10);
    cache.noteEntry(entry("permit/call/a#0", { id: "t", worker: "w", at: 5, perMs: 1_000 }, 9));
    const asked = cache.reserve([limit], 2_000);
    expect(asked?.wanted).toMatchObject([{ revision: 9 }]);
    remove(cache);
    // It was refused, because the permit was not as it was seen.
    if (asked) cache.endReservation(asked);
    expect(cache.reserve([limit], 2_000)?.wanted).toMatchObject([{ revision: 0 }]);
  }
});

test("permit cache: a past start that somebody asked for in vain counts again for a longer time", () => {
  const limit: LimitRecord = { name: "call", key: "a", kind: "starts", count: 1, perMs: 1_000 };
  const cache = new PermitCache();
  cache.advanceTo(10);
  cache.noteEntry(entry("permit/call/a#0", { id: "t", worker: "w", at: 500, perMs: 1_000 }, 9));
  const asked = cache.reserve([limit], 2_000);
  if (asked) cache.endReservation(asked);
  expect(cache.obstacle([limit], 2_000)).toBeUndefined();
  expect(cache.obstacle([{ ...limit, perMs: 5_000 }], 2_000)?.until).toBe(5_500);
});
