import { expect, test } from "vitest";
import type { LimitRecord, LimitSettings } from "../../task/records/limit-record.ts";
import { encodeRecord } from "../../task/records/records.ts";
import { PermitBook } from "./permit-book.ts";

const LIMIT: LimitRecord = { name: "order", key: "a", kind: "running", count: 5 };

function entry(key: string, record: object, modRevision: number) {
  const value = encodeRecord(record);
  return { key, value, modRevision, createRevision: modRevision, version: 1 };
}

function settings(count: number, modRevision: number) {
  return entry("limit/order", { kind: "running", count } satisfies LimitSettings, modRevision);
}

test("permit book: a number counts only once all permits are known that were given before", () => {
  const book = new PermitBook();
  book.seen(10);
  book.set("order", settings(1, 12));
  expect(book.obstacle([LIMIT], 0)).toEqual({
    semaphore: "order/a",
    until: Number.POSITIVE_INFINITY,
  });
  // It was given while the number was higher, and one may be out.
  book.taken(entry("permit/order/a#4", { id: "t", worker: "w" }, 11));
  expect(book.seen(12)).toBe(true);
  expect(book.reserve([LIMIT], 0)).toBeUndefined();
  book.freed("permit/order/a#4", 13);
  expect(book.seen(13)).toBe(false);
  expect(book.reserve([LIMIT], 0)?.wanted).toMatchObject([{ key: "permit/order/a#0" }]);
});

test("permit book: after its settings are removed, a limit waits until earlier permits are known", () => {
  const book = new PermitBook();
  book.set("order", settings(9, 8));
  book.seen(10);
  book.set("order", undefined, 12);
  expect(book.obstacle([LIMIT], 0)).toEqual({
    semaphore: "order/a",
    until: Number.POSITIVE_INFINITY,
  });
  expect(book.seen(12)).toBe(true);
  expect(book.obstacle([LIMIT], 0)).toBeUndefined();
});

test("permit book: a past start that is removed while somebody asks for it is known to be gone", () => {
  const limit: LimitRecord = { name: "call", key: "a", kind: "starts", count: 1, perMs: 1_000 };
  const removals = [
    (book: PermitBook) => book.freed("permit/call/a#0", 12),
    (book: PermitBook) => book.resetPermits([]),
  ];
  for (const remove of removals) {
    const book = new PermitBook();
    book.seen(10);
    book.taken(entry("permit/call/a#0", { id: "t", worker: "w", at: 5, perMs: 1_000 }, 9));
    const asked = book.reserve([limit], 2_000);
    expect(asked?.wanted).toMatchObject([{ revision: 9 }]);
    remove(book);
    // It was refused, because the permit was not as it was seen.
    if (asked) book.settle(asked);
    expect(book.reserve([limit], 2_000)?.wanted).toMatchObject([{ revision: 0 }]);
  }
});

test("permit book: a past start that somebody asked for in vain counts again for a longer time", () => {
  const limit: LimitRecord = { name: "call", key: "a", kind: "starts", count: 1, perMs: 1_000 };
  const book = new PermitBook();
  book.seen(10);
  book.taken(entry("permit/call/a#0", { id: "t", worker: "w", at: 500, perMs: 1_000 }, 9));
  const asked = book.reserve([limit], 2_000);
  if (asked) book.settle(asked);
  expect(book.obstacle([limit], 2_000)).toBeUndefined();
  expect(book.obstacle([{ ...limit, perMs: 5_000 }], 2_000)?.until).toBe(5_500);
});
