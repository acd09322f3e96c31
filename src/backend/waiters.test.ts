import { getEventListeners } from "node:events";
import * as fc from "fast-check";
import { expect, test } from "vitest";
import { extent } from "../../test/support/extent.ts";
import { withCheckedWatches } from "../coordination/checks/checked-store.ts";
import { NARROW_PER_SECOND_MAX } from "../coordination/topic-watches.ts";
import { createMemoryStorage } from "../store/memory/index.ts";
import { del, put } from "../store/part.ts";
import type { KeyRange, Store, WatchOptions } from "../store/store.ts";
import { StoreUnavailableError } from "../store/store-errors.ts";
import { taskKey } from "../task/keys/keyspace.ts";
import { encodeRecord } from "../task/records/records.ts";
import { createSeededRandom } from "../testing/seeded-random.ts";
import { createVirtualClock } from "../testing/virtual-clock.ts";
import { Waiters } from "./waiters.ts";

const never = () => new AbortController().signal;

/** Its watches may skip the past as on etcd, or the first two deliver nothing. */
function setup(watches: "replay" | "skip" | "dead" = "replay") {
  const clock = createVirtualClock();
  const storage = createMemoryStorage({ clock });
  const inner = storage.open();
  const counts = { watches: 0, looks: 0, reads: 0 };
  let away = false;
  /** If set, answers about specs are held back until it resolves. */
  let held: Promise<void> | undefined;
  const reach = () => {
    if (away) throw new StoreUnavailableError("away", "no");
  };
  const store = {
    get: async (key: string) => {
      reach();
      const entry = await inner.get(key);
      if (key.endsWith("#spec")) await held;
      return entry;
    },
    range: async (...given: Parameters<Store["range"]>) => {
      reach();
      if (given[0].start.startsWith("task/")) counts.reads += 1;
      else counts.looks += 1;
      const page = await inner.range(...given);
      if (given[0].start.endsWith("#spec")) await held;
      return page;
    },
    async *watch(range: KeyRange, options: WatchOptions) {
      counts.watches += 1;
      const isDead = watches === "dead" && counts.watches <= 2;
      let { after } = options;
      if (watches === "skip" && options.onSkip) {
        await clock.sleep(1);
        after = storage.revision;
        options.onSkip(after);
        yield { revision: after, events: [] };
      }
      for await (const batch of inner.watch(range, { ...options, after })) {
        if (!isDead) yield batch;
      }
    },
  } as Partial<Store> as Store;
  const world = { clock, random: createSeededRandom(1) };
  const spec = { id: "any", name: "t", queue: "q", priority: 5, createdAt: 1 };
  const commit = (...writes: ReturnType<typeof put | typeof del>[]) =>
    storage.commit([{ guards: [], writes }])[0]?.revision as number;
  return {
    clock,
    storage,
    counts,
    waiters: new Waiters(watches === "dead" ? withCheckedWatches(store, clock) : store, world),
    enqueue: (id: string) =>
      commit(
        put(
          taskKey(id, "spec"),
          encodeRecord({ ...spec, id, sequence: "01ARZ3NDEKTSV4RRFFQ69G5FAV" }),
        ),
      ),
    run: (id: string) =>
      commit(
        put(
          taskKey(id, "state"),
          encodeRecord({ state: "running", attempt: 1, worker: "w", hand: 1, at: 1 }),
        ),
      ),
    end: (id: string, result: unknown = id) =>
      commit(
        put(
          taskKey(id, "state"),
          encodeRecord({ state: "succeeded", attempt: 1, worker: "w", at: 1, result }),
        ),
      ),
    remove: (id: string) => commit(del(taskKey(id, "spec")), del(taskKey(id, "state"))),
    setAway: (value: boolean) => {
      away = value;
    },
    holdSpecs: () => {
      const { promise, resolve } = Promise.withResolvers<void>();
      held = promise;
      return resolve;
    },
  };
}

/** Waits for so many tasks that the next waits share the wide watch. */
async function crowd({ waiters, enqueue, clock }: ReturnType<typeof setup>): Promise<void> {
  const over = new AbortController();
  const ids = Array.from({ length: NARROW_PER_SECOND_MAX + 1 }, (_, n) => `crowd${n}`);
  const waits = ids.map((id) => waiters.wait(id, enqueue(id), over.signal));
  await clock.settle();
  over.abort();
  await Promise.allSettled(waits);
}

test("waiters: an end that came after the enqueue and before the wait is found", async () => {
  const { waiters, enqueue, end } = setup();
  const first = enqueue("a");
  const waiting = waiters.wait("a", first, never());
  end("a");
  expect((await waiting)?.result).toBe("a");
  const second = enqueue("b");
  end("b");
  await Promise.resolve();
  expect((await waiters.wait("b", second, never()))?.result).toBe("b");
  await waiters.close();
});

test("waiters: a task that was removed, or never existed, ends the wait", async () => {
  const { waiters, enqueue, remove } = setup();
  expect(await waiters.wait("none", undefined, never())).toBeUndefined();
  const waiting = waiters.wait("a", enqueue("a"), never());
  remove("a");
  expect(await waiting).toBeUndefined();
  await waiters.close();
});

const id = fc.constantFrom("a", "b", "c");
const step = fc.record({
  kind: fc.constantFrom(
    "enqueue",
    "run",
    "end",
    "wait",
    "turn",
    "linger",
    "compact",
    "away",
    "crowd",
  ),
  id,
});

test("waiters: no end is ever missed, whatever happens between enqueue, end and wait", {
  tags: "long",
}, async () => {
  await fc.assert(
    fc.property(fc.array(step, { maxLength: 40 }), fc.boolean(), async (steps, skips) => {
      const bundle = setup(skips ? "skip" : "replay");
      const { waiters, clock, storage } = bundle;
      const revisions = new Map<string, number>();
      const ended = new Set<string>();
      const waits: { id: string; done: Promise<unknown> }[] = [];
      for (const { kind, id } of steps) {
        if (kind === "enqueue" && !revisions.has(id)) revisions.set(id, bundle.enqueue(id));
        else if (kind === "run" && revisions.has(id) && !ended.has(id)) bundle.run(id);
        else if (kind === "end" && revisions.has(id)) {
          bundle.end(id);
          ended.add(id);
        } else if (kind === "wait" && revisions.has(id)) {
          waits.push({ id, done: waiters.wait(id, revisions.get(id), never()) });
          waits.push({ id, done: waiters.wait(id, undefined, never()) });
        } else if (kind === "turn") await Promise.resolve();
        else if (kind === "crowd") await crowd(bundle);
        else if (kind === "linger") await clock.advance(11_000);
        else if (kind === "compact") storage.compact(storage.revision);
        else if (kind === "away") {
          bundle.setAway(true);
          await clock.settle();
          bundle.setAway(false);
        }
      }
      for (const waited of new Set(waits.map(({ id }) => id))) bundle.end(waited);
      await clock.advance(20_000);
      for (const { id, done } of waits) {
        const left = Symbol("left");
        const end = await Promise.race([done, Promise.resolve(left)]);
        expect(end).toMatchObject({ state: "succeeded", result: id });
      }
      await waiters.close();
    }),
    { numRuns: extent(60, 300) },
  );
});

test("waiters: 500 waits for 500 tasks share one watch and one read of the revision", async () => {
  const { clock, waiters, counts, enqueue, end } = setup();
  const ids = Array.from({ length: 500 }, (_, n) => `t${n}`);
  const waits = ids.map((id) => waiters.wait(id, enqueue(id), never()));
  await clock.settle();
  expect(waiters.size).toBe(500);
  expect(counts).toEqual({ watches: 1, looks: 1, reads: 0 });
  for (const id of ids) end(id);
  expect((await Promise.all(waits)).map((end) => end?.result)).toEqual(ids);
  expect(waiters.size).toBe(0);
  await waiters.close();
});

test("waiters: what ended just before the wait is known from the wide watch, without a read", async () => {
  const bundle = setup();
  const { clock, waiters, counts, enqueue, run, end, remove } = bundle;
  await crowd(bundle);
  const open = enqueue("open");
  const other = waiters.wait("open", open, never());
  await clock.settle();
  const revisions = new Map(["ended", "removed", "runs"].map((id) => [id, enqueue(id)]));
  end("ended");
  remove("removed");
  run("runs");
  await clock.settle();
  expect((await waiters.wait("ended", revisions.get("ended"), never()))?.result).toBe("ended");
  expect(await waiters.wait("removed", revisions.get("removed"), never())).toBeUndefined();
  const runs = waiters.wait("runs", revisions.get("runs"), never());
  await clock.settle();
  end("runs");
  end("open");
  expect([(await runs)?.result, (await other)?.result]).toEqual(["runs", "open"]);
  expect(counts.reads).toBe(0);
  await waiters.close();
});

test.each(["few", "many"])("%s waiters: a retried task is waited for again", async (waits) => {
  const bundle = setup();
  const { clock, waiters, enqueue, run, end } = bundle;
  if (waits === "many") await crowd(bundle);
  for (const id of ["first", "later"]) {
    const revision = enqueue(id);
    end(id, "old");
    run(id);
    await clock.settle();
    const wait = waiters.wait(id, revision, never());
    await clock.settle();
    end(id, "new");
    expect((await wait)?.result).toBe("new");
  }
  await waiters.close();
});

test("waiters: a wait that begins long after the enqueue reads its task", async () => {
  const { clock, waiters, counts, enqueue, end } = setup();
  const revision = enqueue("a");
  end("a");
  for (let n = 0; n < 5_000; n += 1) enqueue("b");
  expect((await waiters.wait("a", revision, never()))?.result).toBe("a");
  await clock.settle();
  expect(counts.reads).toBe(1);
  await waiters.close();
});

test("waiters: a single wait costs one read and one watch, and leaves nothing running", async () => {
  const { clock, waiters, counts, enqueue, end } = setup();
  const wait = waiters.wait("a", enqueue("a"), never());
  await clock.settle();
  end("a");
  await wait;
  expect(counts).toEqual({ watches: 1, looks: 0, reads: 1 });
  expect(clock.untilNextTimer()).toBeUndefined();
  await waiters.close();
});

test.each([
  ["skip", 1],
  ["dead", 30_000],
] as const)("waiters: an end or removal that a watch misses is read: %s", async (watches, ms) => {
  const { clock, waiters, enqueue, end, remove } = setup(watches);
  const waits = ["a", "b"].map((id) => waiters.wait(id, enqueue(id), never()));
  await clock.settle();
  end("a");
  remove("b");
  await clock.settle();
  expect(waiters.size).toBe(2);
  await clock.advance(ms);
  expect(await Promise.all(waits)).toMatchObject([{ result: "a" }, undefined]);
  await waiters.close();
});

test("waiters: an end is delivered although the task is removed before its watch begins", async () => {
  const { clock, waiters, enqueue, end, remove } = setup("skip");
  const wait = waiters.wait("a", enqueue("a"), never());
  await clock.settle();
  end("a");
  remove("a");
  await clock.advance(1);
  expect((await wait)?.result).toBe("a");
  await waiters.close();
});

test("waiters: after a loss of history the tasks are read again", async () => {
  const { clock, storage, waiters, enqueue, end, setAway } = setup();
  const opened = enqueue("a");
  const idle = waiters.wait("a", opened, never());
  await clock.settle();
  // The watch continues in the next turn of the event loop, so this end is compacted unread.
  enqueue("x");
  end("a");
  storage.compact(storage.revision);
  setAway(true);
  await clock.advance(500);
  setAway(false);
  await clock.advance(5_000);
  expect((await idle)?.result).toBe("a");
  await waiters.close();
});

test("waiters: a stale read does not make a known task seem removed", async () => {
  const { clock, storage, waiters, enqueue, end, holdSpecs } = setup();
  const idle = waiters.wait("a", enqueue("a"), never());
  await clock.settle();
  const release = holdSpecs();
  const early = waiters.wait("b", undefined, never());
  await clock.settle();
  // The watch loses its history, and all awaited tasks are read.
  enqueue("x");
  enqueue("y");
  storage.compact(storage.revision);
  await clock.advance(2_000);
  const late = waiters.wait("b", enqueue("b"), never());
  await clock.settle();
  release();
  await clock.settle();
  end("b");
  end("a");
  await clock.advance(5_000);
  expect(await early).toBeUndefined();
  expect((await late)?.result).toBe("b");
  expect((await idle)?.result).toBe("a");
  await waiters.close();
});

test("waiters: a store that is away delays a wait and does not fail it", async () => {
  const { clock, waiters, enqueue, end, setAway } = setup();
  const opened = enqueue("a");
  end("a");
  setAway(true);
  const wait = waiters.wait("a", opened, never());
  await clock.advance(30_000);
  setAway(false);
  await clock.advance(3_000);
  expect((await wait)?.result).toBe("a");
  await waiters.close();
});

test("waiters: a signal ends its own wait, at any time, and no other", async () => {
  const { clock, waiters, enqueue, end, setAway } = setup();
  const opened = enqueue("a");
  const reason = new Error("enough");
  await expect(waiters.wait("a", opened, AbortSignal.abort(reason))).rejects.toBe(reason);
  const ending = new AbortController();
  setAway(true);
  const early = waiters.wait("a", opened, ending.signal);
  const other = waiters.wait("a", opened, never());
  ending.abort(reason);
  await expect(early).rejects.toBe(reason);
  setAway(false);
  await clock.advance(3_000);
  expect(waiters.size).toBe(1);
  end("a");
  expect((await other)?.result).toBe("a");
  await waiters.close();
});

test("waiters: however many waits one signal ends, it has one listener", async () => {
  const { waiters, enqueue, end } = setup();
  const ending = new AbortController();
  const opened = enqueue("a");
  const waits = Array.from({ length: 20 }, () => waiters.wait("a", opened, ending.signal));
  expect(getEventListeners(ending.signal, "abort")).toHaveLength(1);
  end("a");
  expect(new Set((await Promise.all(waits)).map((ended) => ended?.result))).toEqual(new Set(["a"]));
  expect(getEventListeners(ending.signal, "abort")).toHaveLength(0);
  const late = ["b", "c"].map((id) => waiters.wait(id, enqueue(id), ending.signal));
  expect(getEventListeners(ending.signal, "abort")).toHaveLength(1);
  ending.abort("enough");
  expect(await Promise.allSettled(late)).toEqual(
    late.map(() => ({ status: "rejected", reason: "enough" })),
  );
  expect(getEventListeners(ending.signal, "abort")).toHaveLength(0);
  expect(waiters.size).toBe(0);
  await waiters.close();
});

test("waiters: closing fails all waits and leaves nothing running, also in the middle of a start", async () => {
  const { clock, waiters, counts, enqueue, setAway } = setup();
  const outcome = Promise.withResolvers<unknown>();
  waiters.wait("a", enqueue("a"), never()).catch(outcome.resolve);
  await waiters.close();
  expect(await outcome.promise).toMatchObject({ code: "STORE_CLOSED" });
  await clock.advance(60_000);
  expect(counts.watches).toBe(0);
  expect(clock.untilNextTimer()).toBeUndefined();
  setAway(false);
  await expect(waiters.wait("a", undefined, never())).rejects.toMatchObject({
    code: "STORE_CLOSED",
  });
});
