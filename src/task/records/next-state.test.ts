import { expect, test } from "vitest";
import { decodeState } from "./decode.ts";
import { amended, toEnded, toPending, toRunning, toScheduled, waitingState } from "./next-state.ts";
import { encodeRecord } from "./records.ts";
import type { StateRecord } from "./state-record.ts";

const stored = (state: object): StateRecord => decodeState(encodeRecord(state));

const SHARED = { attempt: 2, worker: "w", takenAt: 3, queue: "mail", logged: 1 };

/** More than any release has left behind at once. */
const STALE = {
  dueAt: 50,
  dated: 1,
  deferred: {},
  hooks: ["h"],
  calls: "node-1",
  waitsFor: "a lock",
  reserved: "node-1",
  permits: ["permit/a/#0"],
  began: 1,
  adopted: 1,
  expireAt: 60,
  reason: "error",
};

test("next state: each constructor carries over the shared fields and those that it names", () => {
  const old = stored({ state: "pending", at: 5, ...SHARED, ...STALE });
  const { deferred, hooks, calls, waitsFor, reserved, permits, began, adopted, reason } = STALE;
  const shared = { ...SHARED, at: 9 };
  expect(stored(toPending(old, 9))).toEqual({ ...shared, state: "pending" });
  expect(stored(toScheduled(old, 9, { dueAt: 20 }))).toEqual({
    ...shared,
    state: "scheduled",
    dueAt: 20,
    deferred,
    hooks,
    calls,
    waitsFor,
  });
  const running = { ...shared, state: "running", reserved, permits, began, adopted };
  expect(stored(toRunning(old, 9))).toEqual(running);
  const failed = { ...shared, state: "failed", expireAt: 109, hooks, began, reason };
  expect(stored(toEnded(old, "failed", 9, 100))).toEqual(failed);
});

test("next state: a field of a newer release lasts through every move", () => {
  const first = stored({ state: "pending", attempt: 0, at: 1, team: "billing" });
  const running = toRunning(toPending(toScheduled(first, 2, { dueAt: 3 }), 3), 4, { worker: "w" });
  const end = amended(toEnded(running, "succeeded", 5, 10), { priority: 1 });
  expect(stored(end)).toMatchObject({ state: "succeeded", team: "billing", expireAt: 15 });
});

test("next state: the fields that 0.5.0 reads in a later state are still there", () => {
  const waits = { state: "scheduled", attempt: 1, at: 1, dueAt: 2, waitsFor: "a code fix" };
  expect(toPending(stored({ ...waits, pausedAt: 1 }), 2).waitsFor).toBe("a code fix");
  expect(toPending(stored(waits), 2).waitsFor).toBeUndefined();
  const once = stored({ state: "running", attempt: 1, at: 1, worker: "w", began: 15_000 });
  expect(toEnded(once, "cancelled", 2, 0).began).toBe(15_000);
});

test("next state: permits that a task keeps last until its end", () => {
  const kept = ["permit/a/#0"];
  const waits = toPending(stored({ state: "running", attempt: 1, at: 1, worker: "w", kept }), 2);
  expect(waits.kept).toEqual(kept);
  expect(stored(toEnded(waits, "cancelled", 3, 0))).not.toHaveProperty("kept");
});

test("next state: a deferred run stays deferred, unless an older Beat has started it", () => {
  const run = { attempt: 1, at: 1, deferred: { checkAt: 10_001, loop: 1 } };
  const deferred = stored({ ...run, state: "scheduled", dueAt: 10_001 });
  expect(waitingState(deferred, 5, { dueAt: 7 })).toMatchObject({
    dueAt: 10_005,
    deferred: { checkAt: 10_005, dueAt: 7, loop: 1 },
  });
  const started = stored({ ...run, state: "pending" });
  const later = { state: "scheduled", attempt: 1, at: 5, dueAt: 7 };
  expect(stored(waitingState(started, 5, { dueAt: 7 }))).toEqual(later);
});
