import { expect, test } from "vitest";
import type { Entry, WatchEvent } from "../../store/store.ts";
import { workerKey } from "../../task/keys/keyspace.ts";
import { QUEUE_SHARDS } from "../../task/keys/ready-keys.ts";
import { encodeRecord } from "../../task/records/records.ts";
import { Candidates } from "../take/arbiter/candidates.ts";
import { Roster } from "./roster.ts";

const SHARDS = Array.from({ length: QUEUE_SHARDS }, (_, shard) => shard);

function entryOf(
  worker: string,
  facts: { queues?: string[]; kinds?: string[]; version?: string } = {},
): Entry {
  const value = encodeRecord({
    host: "h",
    pid: 1,
    queues: ["q"],
    kinds: ["k"],
    concurrency: 3,
    startedAt: 1,
    version: "1",
    ...facts,
  });
  return { key: workerKey(worker), value, createRevision: 1, modRevision: 1, version: 1 };
}

function rosterOf(self: string, entries: readonly Entry[]) {
  const vanished: string[] = [];
  let changes = 0;
  const roster = new Roster(self, {
    changed: () => {
      changes += 1;
    },
    vanished: (worker) => vanished.push(worker),
  });
  roster.reset(entries);
  return { roster, vanished, changes: () => changes };
}

function preferred(self: string, entries: readonly Entry[], queue = "q"): number[] {
  const { roster } = rosterOf(self, entries);
  return SHARDS.filter(
    (shard) => new Candidates(self, roster.workers).shareOf(queue, shard) !== undefined,
  );
}

const WORKERS = ["w1", "w2", "w3", "w4"];

test("roster: alone, a worker prefers every shard; before it knows, too", () => {
  expect(preferred("w1", [entryOf("w1")])).toEqual(SHARDS);
  expect(preferred("w1", [])).toEqual(SHARDS);
});

test("roster: workers alike divide the shards, each to one", () => {
  const entries = WORKERS.map((worker) => entryOf(worker));
  const all = WORKERS.flatMap((worker) => preferred(worker, entries));
  expect(all.toSorted((a, b) => a - b)).toEqual(SHARDS);
});

test("roster: who takes from other queues, or knows other kinds, takes no shard away", () => {
  const self = entryOf("w1", { kinds: ["a", "b"] });
  const others = [
    entryOf("w2", { queues: ["other"], kinds: ["a", "b"] }),
    entryOf("w3", { kinds: ["a"] }),
    entryOf("w4", { kinds: [] }),
  ];
  expect(preferred("w1", [self, ...others])).toEqual(SHARDS);
  const alike = entryOf("w5", { kinds: ["b", "a"] });
  expect(preferred("w1", [self, alike]).length).toBeLessThan(QUEUE_SHARDS);
});

test("roster: one worker is the first to rescue; those that only take by hand are never", () => {
  const entries = [...WORKERS.map((worker) => entryOf(worker)), entryOf("hand", { queues: [] })];
  const first = WORKERS.filter((worker) => rosterOf(worker, entries).roster.prefersRescue("gone"));
  expect(first).toHaveLength(1);
});

test("roster: says who vanished, by a deletion or a fresh list, and when anything changed", () => {
  const { roster, vanished, changes } = rosterOf(
    "w1",
    WORKERS.map((worker) => entryOf(worker)),
  );
  expect([roster.known, roster.has("w2"), changes()]).toEqual([true, true, 1]);
  const gone: WatchEvent = { type: "delete", key: workerKey("w2"), modRevision: 2 };
  roster.apply({ revision: 2, events: [gone, { ...gone, key: workerKey("never") }] });
  expect(vanished).toEqual(["w2"]);
  roster.reset([entryOf("w1"), entryOf("w3")]);
  expect(vanished).toEqual(["w2", "w4"]);
  roster.apply({ revision: 3, events: [] });
  expect(changes()).toBe(3);
});

test("roster: a damaged record is of nobody", () => {
  const damaged = { ...entryOf("w2"), value: Buffer.from("{") };
  const { roster } = rosterOf("w1", [entryOf("w1"), damaged]);
  expect(roster.has("w2")).toBe(false);
});

test("roster: a read that lacks the worker's own key is reported, but no damaged record", () => {
  let reports = 0;
  const unlisted = () => {
    reports += 1;
  };
  const roster = new Roster("a", { changed: () => {}, vanished: () => {}, unlisted });
  roster.reset([{ ...entryOf("a"), value: new Uint8Array([0]) }, entryOf("b")]);
  expect(reports).toBe(0);
  roster.reset([entryOf("b")]);
  expect(reports).toBe(1);
});

const recordOf = ({ workers }: Roster, worker: string) => workers.get(worker)?.record;

test("roster: those of one process share each record, also if one has a later version", () => {
  const entries = () => WORKERS.map((worker) => entryOf(worker));
  const rosters = WORKERS.map((worker) => rosterOf(worker, entries()).roster);
  const copies = () =>
    new Set(rosters.flatMap((roster) => WORKERS.map((worker) => recordOf(roster, worker)))).size;
  expect(copies()).toBe(WORKERS.length);
  for (const roster of rosters) {
    const events = [2, 3].map((modRevision): WatchEvent => {
      const entry = { ...entryOf("w1", { version: `${modRevision}` }), modRevision };
      return { type: "put", key: entry.key, modRevision, entry };
    });
    roster.apply({ revision: 3, events });
    expect(recordOf(roster, "w1")?.version).toBe("3");
  }
  expect(copies()).toBe(WORKERS.length);
});

test("roster: another record at the same key and revision is not mistaken for the first", () => {
  const rosters = ["a", "b"].map((kind) => rosterOf("w1", [entryOf("w1", { kinds: [kind] })]));
  expect(rosters.map(({ roster }) => recordOf(roster, "w1")?.kinds)).toEqual([["a"], ["b"]]);
});
