import { expect, test } from "vitest";
import type { EndPartWithExpiry } from "../../broker/moves/expiry.ts";
import { sweepParts } from "../../broker/moves/sweep.ts";
import { openMemoryStore } from "../../store/memory/index.ts";
import { keyAbsent, type Part, put } from "../../store/part.ts";
import { prefixRange } from "../../store/range.ts";
import { createResolvingStore } from "../../store/resolving-store.ts";
import type { Store } from "../../store/store.ts";
import { StoreDeniedError, StoreUnavailableError } from "../../store/store-errors.ts";
import { taskKey } from "../../task/keys/keyspace.ts";
import { decodeExpire } from "../../task/records/decode.ts";
import type { ExpireRecord } from "../../task/records/records.ts";
import { createSeededRandom } from "../../testing/seeded-random.ts";
import { createVirtualClock } from "../../testing/virtual-clock.ts";
import { OutcomeWriter } from "./outcome-writer.ts";

const outcome = (key: string, bytes = 1): EndPartWithExpiry => ({
  part: { guards: [keyAbsent(key)], writes: [put(key, new Uint8Array(bytes))], witness: key },
});

/** The outcome of a task that is kept for so many minutes. */
const kept = (
  id: string,
  minutes: number,
  record: Partial<ExpireRecord> = {},
): EndPartWithExpiry => ({
  ...outcome(taskKey(id, "state")),
  expiry: {
    id,
    name: "n",
    at: 0,
    expireAt: minutes * 60_000,
    record: { queue: "q", bytes: 10, ...record },
  },
});

/**
 * A writer on a store in memory that denies a key; `calls` has the sizes of its commits, and as
 * many answers as `lost` says never come.
 */
async function setup(denied = "", lost = 0) {
  const clock = createVirtualClock();
  const memory = await openMemoryStore({ clock });
  const calls: number[] = [];
  const driver = {
    commit: async (parts: readonly Part[]) => {
      calls.push(parts.length);
      const refused = parts.some(({ writes }) => writes.some(({ key }) => key === denied));
      if (refused) throw new StoreDeniedError("denied");
      const results = await memory.commit(parts);
      if (calls.length <= lost) throw new StoreUnavailableError("No answer came.", "unknown");
      return results;
    },
  } as Store;
  const giveUp = new AbortController();
  const world = { clock, random: createSeededRandom(1) };
  const store = createResolvingStore(driver, { ...world, budgetMs: 0 });
  const writer = new OutcomeWriter(store, world, giveUp.signal);
  /** The entries under `expire/`: their minute, what they say, and the revision. */
  const entries = async () => {
    const page = await memory.range(prefixRange("expire/"));
    return page.entries.map(({ key, value, modRevision }) => {
      const { v: _, listed: __, ...record } = decodeExpire(value) as ExpireRecord & { v: number };
      return { minute: key.slice(7, 19), ...record, modRevision };
    });
  };
  return { writer, memory, calls, giveUp, clock, entries };
}

test("outcomes: those that come together are one call, and each gets its own answer", async () => {
  const { writer, calls } = await setup();
  await writer.commit(outcome("taken"));
  const keys = ["a", "taken", "b"];
  const results = await Promise.all(keys.map((key) => writer.commit(outcome(key))));
  expect(results.map(({ applied }) => applied)).toEqual([true, false, true]);
  expect(calls).toEqual([1, 3]);
});

test("outcomes: a call is bounded in parts and in bytes", async () => {
  const { writer, calls } = await setup();
  await Promise.all(Array.from({ length: 70 }, (_, n) => writer.commit(outcome(`many ${n}`))));
  expect(calls.splice(0)).toEqual([31, 31, 8]);
  const sizes = [10, 60_000, 60_000, 100_000, 10];
  await Promise.all(sizes.map((bytes, n) => writer.commit(outcome(`large ${n}`, bytes))));
  expect(calls).toEqual([2, 1, 1, 1]);
});

test("outcomes: steps that end together and look at each other are not in one call", async () => {
  const { writer, calls } = await setup();
  const end = (key: string, others: readonly string[]): EndPartWithExpiry => {
    const { part } = outcome(key);
    return { part: { ...part, guards: [...part.guards, ...others.map(keyAbsent)] } };
  };
  const steps = [end("b", ["parent", "c"]), end("c", ["parent", "b"]), end("d", ["parent"])];
  const ends = [...steps, outcome("a")].map((ending) => writer.commit(ending));
  // Whoever is second finds that the first one has ended, and looks again.
  expect((await Promise.all(ends)).map(({ applied }) => applied)).toEqual([
    true,
    false,
    true,
    true,
  ]);
  expect(calls).toEqual([1, 1, 2]);
});

test("outcomes: one that the store refuses does not hold up the others", async () => {
  const { writer, giveUp, clock } = await setup("denied");
  const denied = writer.commit(outcome("denied"));
  const others = ["a", "b"].map((key) => writer.commit(outcome(key)));
  expect((await Promise.all(others)).map(({ applied }) => applied)).toEqual([true, true]);
  giveUp.abort();
  const refused = expect(denied).rejects.toMatchObject({ code: "STORE_DENIED" });
  await clock.advance(10_000);
  await refused;
});

test("outcomes: tasks that are kept alike share one entry, written at their revision", async () => {
  const { writer, calls, entries } = await setup();
  const endings = [
    kept("a", 1),
    kept("b", 1),
    kept("c", 2),
    outcome("retried"),
    kept("d", 1),
    kept("e", 1, { logged: true }),
    kept("f", 1, { queue: "other" }),
    kept("a/b", 1),
  ];
  const results = await Promise.all(endings.map((ending) => writer.commit(ending)));
  expect(calls).toEqual([endings.length + 4]);
  const modRevision = results[0]?.revision;
  expect((await entries()).sort((a, b) => b.bytes - a.bytes)).toEqual([
    { minute: "197001010001", queue: "q", bytes: 40, ids: ["a", "b", "d", "a/b"], modRevision },
    { minute: "197001010001", queue: "q", bytes: 10, logged: true, ids: ["e"], modRevision },
    { minute: "197001010001", queue: "other", bytes: 10, ids: ["f"], modRevision },
    { minute: "197001010002", queue: "q", bytes: 10, ids: ["c"], modRevision },
  ]);
});

test("outcomes: one that has to go alone has an entry of its revision, too", async () => {
  const { writer, entries, giveUp, clock, memory } = await setup(taskKey("denied", "state"));
  const denied = writer.commit(kept("denied", 1));
  await Promise.all([writer.commit(kept("a", 1)), writer.commit(kept("b", 1))]);
  const states = await Promise.all(["a", "b"].map((id) => memory.get(taskKey(id, "state"))));
  expect(await entries()).toMatchObject([
    { ids: ["a"], modRevision: states[0]?.modRevision },
    { ids: ["b"], modRevision: states[1]?.modRevision },
  ]);
  giveUp.abort();
  const refused = expect(denied).rejects.toMatchObject({ code: "STORE_DENIED" });
  await clock.advance(10_000);
  await refused;
});

test("outcomes: when no answer came, what had landed counts, and nothing is left to sweep twice", async () => {
  const { writer, calls, entries, memory } = await setup("", 1);
  const ids = ["a", "b", "c"];
  const results = await Promise.all(ids.map((id) => writer.commit(kept(id, 1))));
  expect(calls).toEqual([4, 2, 2, 2]);
  const [{ revision } = { revision: 0 }] = results;
  expect(results).toEqual(ids.map(() => ({ applied: true, revision, reads: [], resent: true })));
  expect((await entries()).filter(({ modRevision }) => modRevision === revision)).toMatchObject([
    { ids },
  ]);
  for (const entry of (await memory.range(prefixRange("expire/"))).entries) {
    await memory.commit(sweepParts(entry));
  }
  expect((await memory.range(prefixRange(""))).entries).toEqual([]);
});

test("outcomes: while two calls are under way the next ones gather", async () => {
  const { writer, calls } = await setup();
  const endings: Promise<unknown>[] = [];
  for (let n = 0; n < 10; n += 1) {
    endings.push(writer.commit(kept(`t${n}`, 1)));
    await Promise.resolve();
  }
  await Promise.all(endings);
  expect(calls.slice(0, 2)).toEqual([2, 2]);
  expect(calls.length).toBeLessThan(10);
});
