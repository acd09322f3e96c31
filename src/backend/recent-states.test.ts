import * as fc from "fast-check";
import { expect, test } from "vitest";
import type { WatchEvent } from "../store/store.ts";
import { taskKey } from "../task/keys/keyspace.ts";
import { RecentStates } from "./recent-states.ts";

function put(id: string, part: "spec" | "state", modRevision: number, bytes = 1): WatchEvent {
  const key = taskKey(id, part);
  const value = new Uint8Array(bytes);
  const entry = { key, value, createRevision: 1, modRevision, version: 1 };
  return { type: "put", key, modRevision, entry };
}

function del(id: string, part: "spec" | "state", modRevision: number): WatchEvent {
  return { type: "delete", key: taskKey(id, part), modRevision };
}

test("recent states: a removal is remembered, whichever of the task's keys goes first", () => {
  for (const parts of [["spec", "state"] as const, ["state", "spec"] as const]) {
    const recent = new RecentStates(1);
    recent.note(put("a", "state", 2));
    for (const part of parts) recent.note(del("a", part, 3));
    expect(recent.of("a")).toEqual({ revision: 3, state: undefined });
    recent.note(put("a", "spec", 4));
    expect(recent.of("a")).toBeUndefined();
  }
});

test("recent states: only changes up to its revision were forgotten", async () => {
  const change = fc.record({
    id: fc.integer({ min: 0, max: 5_000 }).map(String),
    bytes: fc.constantFrom(1, 1, 1, 300_000, 5_000_000),
  });
  await fc.assert(
    fc.property(fc.array(change, { minLength: 1, maxLength: 200 }), (changes) => {
      const recent = new RecentStates(0);
      const last = new Map<string, number>();
      for (const [index, { id, bytes }] of changes.entries()) {
        recent.note(put(id, "state", index + 1, bytes));
        last.set(id, index + 1);
      }
      for (const [id, revision] of last) {
        if (revision > recent.completeAfter) expect(recent.of(id)?.revision).toBe(revision);
      }
      const kept = [...last.keys()].map((id) => recent.of(id)?.state?.value.byteLength ?? 0);
      expect(kept.reduce((sum, bytes) => sum + bytes, 0)).toBeLessThanOrEqual(4 * 1_048_576);
    }),
  );
});

test("recent states: no more than 4,096 tasks are remembered", () => {
  const recent = new RecentStates(0);
  for (let n = 1; n <= 5_000; n += 1) recent.note(put(String(n), "state", n));
  expect(recent.completeAfter).toBe(5_000 - 4_096);
  expect(recent.of("904")).toBeUndefined();
  expect(recent.of("905")?.revision).toBe(905);
});

test("recent states: a state does not keep the response that it came in", () => {
  const recent = new RecentStates(0);
  const key = taskKey("a", "state");
  const value = new Uint8Array(65_536).fill(7).subarray(8, 10);
  const entry = { key, value, createRevision: 1, modRevision: 1, version: 1 };
  recent.note({ type: "put", key, modRevision: 1, entry });
  expect(recent.of("a")?.state).toEqual(entry);
  expect(recent.of("a")?.state?.value.buffer.byteLength).toBe(2);
});
