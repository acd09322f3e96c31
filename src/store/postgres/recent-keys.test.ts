import { hash } from "node:crypto";
import { expect, test } from "vitest";
import { systemClock } from "../../base/time/clock.ts";
import { prefixRange } from "../range.ts";
import { RecentKeys } from "./recent-keys.ts";

function createRecentKeys() {
  const time = { ms: 0 };
  const clock = { ...systemClock, monotonic: () => time.ms };
  const recent = new RecentKeys({ holds: true }, clock);
  /** Adds the revisions from `first` to `last`, each `everyMs` after the one before. */
  const add = (first: number, last: number, everyMs: number) => {
    for (let revision = first; revision <= last; revision += 1) {
      time.ms += everyMs;
      recent.add(revision, { keys: [{ key: "a", isDeleted: true }], versions: undefined });
    }
  };
  const kept = () => {
    const all = Array.from({ length: 5_000 }, (_, index) => index + 1);
    const known = all.filter((revision) => recent.has(revision));
    return { first: known[0], count: known.length };
  };
  return { recent, add, kept };
}

test.each([
  { everyMs: 1_000, count: 40 },
  { everyMs: 2, count: 125 },
  { everyMs: 0, count: 1_000 },
])("with a revision every $everyMs ms, the last $count are kept", ({ everyMs, count }) => {
  const { add, kept } = createRecentKeys();
  add(1, 3_000, everyMs);
  expect(kept()).toEqual({ first: 3_001 - count, count });
});

test("a forgotten revision must be read, and never passes as one without changes", () => {
  const { recent, add } = createRecentKeys();
  add(1, 41, 1_000);
  expect(recent.eventsAt(prefixRange("b"), 1)).toBeUndefined();
  expect(recent.eventsAt(prefixRange("b"), 2)).toEqual([]);
});

test("revisions without a hint do not keep later ones from being forgotten", () => {
  const { add, kept } = createRecentKeys();
  add(1, 10, 1_000);
  add(20, 100, 1_000);
  expect(kept()).toEqual({ first: 61, count: 40 });
});

test("the lower revisions of a restored server are forgotten too", () => {
  const { recent, add, kept } = createRecentKeys();
  add(4_000, 4_100, 1_000);
  recent.clear();
  add(1, 100, 1_000);
  expect(kept()).toEqual({ first: 61, count: 40 });
});

test("the value of an event holds no block of Node's buffer pool", () => {
  const { recent } = createRecentKeys();
  const versions = hash("sha256", "seal7 sign ").slice(0, 32);
  recent.add(7, {
    keys: [{ key: "ready/a", isDeleted: false, value: "Grüße" }],
    versions: { seal: "seal", revision: 7, versions },
  });
  const [event] = recent.eventsAt(prefixRange("ready/"), 7) ?? [];
  const value = event?.type === "put" ? event.entry.value : undefined;
  expect(value).toEqual(Buffer.from("Grüße", "latin1"));
  expect(value?.buffer.byteLength).toBe(5);
});
