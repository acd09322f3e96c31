import * as fc from "fast-check";
import { expect, test } from "vitest";
import type { ReadyEntry } from "../../../broker/moves/take.ts";
import { createMemoryStorage } from "../../../store/memory/index.ts";
import { del, put } from "../../../store/part.ts";
import type { Entry } from "../../../store/store.ts";
import { semaphoreOf, subqueueKey, subqueueOf } from "../../../task/keys/limit-keys.ts";
import { SEQUENCE_LENGTH, sequenceFloor } from "../../../task/keys/ready-keys.ts";
import type { LimitRecord } from "../../../task/records/limit-record.ts";
import { formatOf } from "../../../task/records/task-format.ts";
import { createSeededRandom } from "../../../testing/seeded-random.ts";
import { createVirtualClock } from "../../../testing/virtual-clock.ts";
import { Arbiter } from "../arbiter/arbiter.ts";
import { type EntryTemplate, keysOnlyEntries, templateOf } from "./keys-only.ts";
import type { PermitView } from "./permit-view.ts";
import { Subqueues } from "./subqueues.ts";

/** A task that waits for a permit of `key`. */
function waiting(key: string, priority: number, modRevision: number): Entry {
  const limits: LimitRecord[] = [{ name: "order", key, kind: "running", count: 1 }];
  return entryOf(
    key,
    limits,
    { priority, sequence: String(modRevision).padStart(26, "0") },
    modRevision,
  );
}

function entryOf(
  id: string,
  limits: LimitRecord[],
  order: { priority: number; sequence: string },
  modRevision: number,
): Entry {
  const record = { id, name: "order", limits };
  return {
    key: subqueueKey(subqueueOf(limits), { queue: "default", ...order }),
    value: formatOf(record).encode(record),
    createRevision: modRevision,
    modRevision,
    version: 1,
  };
}

/** Subqueues that have permits, except of the semaphores in `taken`. */
function createSubqueues() {
  const clock = createVirtualClock();
  const taken = new Set<string>();
  const lack = (limits: readonly LimitRecord[]) =>
    limits.map(semaphoreOf).find((it) => taken.has(it));
  const permits = {
    isLoaded: true,
    noteDequeued: () => {},
    release: () => {},
    rankOf: () => undefined,
    numberOf: (limit: LimitRecord) => limit,
    isOverBudget: () => false,
    obstacle: (limits: readonly LimitRecord[]) =>
      lack(limits) ? { semaphore: lack(limits), until: Number.POSITIVE_INFINITY } : undefined,
    reserve: (limits: readonly LimitRecord[]) =>
      lack(limits) ? undefined : { guards: [], wanted: [] },
  };
  const runtime = { clock, random: createSeededRandom(1) };
  const store = createMemoryStorage({ clock }).open();
  const subqueues = new Subqueues({
    runtime,
    store,
    permits: permits as unknown as PermitView,
    knows: () => true,
    changed: () => {},
    space: { allows: () => true },
    isStrict: () => false,
    settings: { hasPausedTypes: false, isPaused: () => false },
    arbiter: new Arbiter({
      runtime,
      worker: "w",
      queues: [],
      workers: new Map(),
      hasFreeSlot: () => true,
      wake: () => {},
    }),
    retries: { holdBack: () => 0 },
  });
  return { subqueues, store, taken, clock };
}

test("subqueues: a task whose permit somebody else has got holds up no other subqueue", () => {
  const { subqueues, taken } = createSubqueues();
  for (const [at, key] of ["a", "b"].entries()) {
    const entry = waiting(key, 9 - at, at + 1);
    subqueues.updates.apply({ type: "put", key: entry.key, modRevision: at + 1, entry });
  }
  expect(subqueues.head?.record.id).toBe("a");
  taken.add("order/a");
  expect(subqueues.takeHead()).toBeUndefined();
  expect(subqueues.takeHead()?.record.id).toBe("b");
});

test("subqueues: a refused take does not cost its subqueue its position", () => {
  const { subqueues } = createSubqueues();
  for (const [at, key] of ["a", "a", "b", "b", "c"].entries()) {
    const entry = waiting(key, 5, at + 1);
    subqueues.updates.apply({ type: "put", key: entry.key, modRevision: at + 1, entry });
  }
  for (const refused of [subqueues.takeHead(), subqueues.takeHead()])
    if (refused) subqueues.putBack(refused);
  const served = Array.from({ length: 5 }, () => subqueues.takeHead()?.record.id);
  expect(served).toEqual(["a", "b", "c", "a", "b"]);
});

test.each([1, 2])("lines: a task deleted during its take stays out of a line of %i", (count) => {
  const { subqueues } = createSubqueues();
  const entries = Array.from({ length: count }, (_, at) => waiting("a", 5, at + 1));
  for (const entry of entries) {
    subqueues.updates.apply({ type: "put", key: entry.key, modRevision: entry.modRevision, entry });
  }
  const refused = subqueues.takeHead() as ReadyEntry;
  subqueues.updates.apply({ type: "delete", key: refused.key, modRevision: 3 });
  subqueues.putBack(refused);
  expect(subqueues.head?.key).toBe(entries[1]?.key);
});

test("subqueues: a task deleted before its page arrives does not use its key's turn", () => {
  const { subqueues } = createSubqueues();
  const [gone, next] = [waiting("a", 5, 1), waiting("a", 5, 2)];
  subqueues.updates.beginListing(2);
  subqueues.updates.apply({ type: "delete", key: gone.key, modRevision: 3 });
  subqueues.updates.listed({ entries: [gone, next], rest: 0 });
  expect(subqueues.takeHead()?.key).toBe(next.key);
});

test("subqueues: a task deleted during a refill does not use its key's turn", async () => {
  const { subqueues, store } = createSubqueues();
  const [first, gone, next] = [waiting("a", 5, 1), waiting("a", 5, 2), waiting("a", 5, 3)];
  const writes = [gone, next].map(({ key, value }) => put(key, value));
  await store.commit([{ guards: [], writes }]);
  subqueues.updates.beginListing(1);
  subqueues.updates.listed({ entries: [first], rest: 2 });
  subqueues.takeHead();
  const refills = subqueues.refill();
  subqueues.updates.apply({ type: "delete", key: gone.key, modRevision: 9 });
  await Promise.all(refills);
  expect(subqueues.takeHead()?.key).toBe(next.key);
});

test("subqueues: other tasks wait a second for keys-only entries, from their read", async () => {
  const { subqueues, store, clock } = createSubqueues();
  const entries = [waiting("a", 9, 1)];
  const keysOnly = keysOnlyEntries(entries, templateOf(entries) as EntryTemplate) as ReadyEntry[];
  subqueues.updates.listed({ entries, rest: 0, keysOnly });
  expect(subqueues.head).toBeUndefined();
  // The worker has no free slot meanwhile, so it reads nothing.
  await clock.advance(5_000);
  expect(subqueues.knownBefore).toBeDefined();

  store.range = () => new Promise(() => {});
  expect(subqueues.refill()).toHaveLength(1);
  await clock.advance(999);
  expect(subqueues.knownBefore).toBeDefined();
  await clock.advance(1);
  expect(subqueues.knownBefore).toBeUndefined();
});

/** The limits of each subqueue of the property test. Some share the semaphore `api`. */
const API: LimitRecord = { name: "api", kind: "running", count: 1 };
const LIMITS: LimitRecord[][] = [
  [API],
  [{ ...API, name: "mail" }],
  [{ ...API, name: "sms" }, API],
  ...["a", "b"].map((key) => [{ ...API, name: "order", key }]),
  ...["c", "d"].map((key) => [{ ...API, name: "order", key }, API]),
];

interface Task {
  readonly key: string;
  readonly limits: LimitRecord[];
  readonly priority: number;
  readonly enqueuedAt: number;
}

/** The order of the manual: priority, then plain tasks by age, then keys round-robin. */
function sortEverything(tasks: readonly Task[], servedAt: ReadonlyMap<unknown, number>): Task[] {
  const isKeyed = ({ limits }: Task) => limits.some(({ key }) => key !== undefined);
  const waitsSince = (task: Task) =>
    Math.max(task.enqueuedAt, isKeyed(task) ? (servedAt.get(task.limits) ?? 0) : 0);
  return tasks.toSorted(
    (a, b) =>
      b.priority - a.priority ||
      Number(isKeyed(a)) - Number(isKeyed(b)) ||
      waitsSince(a) - waitsSince(b) ||
      a.enqueuedAt - b.enqueuedAt,
  );
}

const STEPS = fc.array(
  fc.record({
    act: fc.constantFrom("enqueue", "enqueue", "take", "take", "take elsewhere", "fill or free"),
    limits: fc.constantFrom(...LIMITS),
    priority: fc.integer({ min: 4, max: 6 }),
    // More than a subqueue caches at first.
    count: fc.constantFrom(1, 1, 2, 12),
  }),
  { maxLength: 80, size: "max" },
);

test("subqueues: the next task is the first with permits when all tasks are sorted", async () => {
  const property = fc.property(STEPS, async (steps) => {
    const { subqueues, store, taken, clock } = createSubqueues();
    const servedAt = new Map<unknown, number>();
    let tasks: Task[] = [];
    const enqueue = async (limits: LimitRecord[], priority: number) => {
      await clock.advance(1);
      const order = { priority, sequence: sequenceFloor(clock.now()).padEnd(SEQUENCE_LENGTH, "0") };
      const { key, value } = entryOf("id", limits, order, 0);
      await store.commit([{ guards: [], writes: [put(key, value)] }]);
      const entry = (await store.get(key)) as Entry;
      subqueues.updates.apply({ type: "put", key, modRevision: entry.modRevision, entry });
      tasks.push({ key, limits, priority, enqueuedAt: clock.now() });
    };
    const start = async ({ key, limits }: Task) => {
      const [result] = await store.commit([{ guards: [], writes: [del(key)] }]);
      subqueues.updates.apply({ type: "delete", key, modRevision: result?.revision ?? 0 });
      tasks = tasks.filter((task) => task.key !== key);
      servedAt.set(limits, clock.now());
    };
    for (const { act, limits, priority, count } of steps) {
      for (let done = 0; done < count; done += 1) {
        await clock.advance(1);
        await Promise.all(subqueues.refill());
        const sorted = sortEverything(tasks, servedAt);
        if (act === "enqueue") await enqueue(limits, priority);
        else if (act === "take") {
          const first = sorted.find(
            (task) => !task.limits.some((it) => taken.has(semaphoreOf(it))),
          );
          // The first try fails if its semaphore was filled since the last search.
          expect((subqueues.takeHead() ?? subqueues.takeHead())?.key).toBe(first?.key);
          if (first) await start(first);
        } else if (act === "take elsewhere") {
          const first = sorted.find((task) => task.limits === limits);
          if (first) await start(first);
        } else {
          const semaphore = semaphoreOf(limits[0] as LimitRecord);
          if (taken.delete(semaphore)) subqueues.unblock(semaphore);
          else taken.add(semaphore);
        }
      }
    }
  });
  await fc.assert(property, { numRuns: 40 });
});

test("subqueues: evicted subqueues are served once in a round, whoever takes", {
  tags: "long",
}, async () => {
  const { subqueues, store } = createSubqueues();
  const keys = Array.from({ length: 20_300 }, (_, at) => `c${at}`);
  const heads: string[] = [];
  for (const [at, name] of keys.entries()) {
    const entries = [waiting(name, 5, 2 * at + 1), waiting(name, 5, 2 * at + 2)];
    for (const entry of entries) {
      const { key, value, modRevision } = entry;
      await store.commit([{ guards: [], writes: [put(key, value)] }]);
      subqueues.updates.apply({ type: "put", key, modRevision, entry });
    }
    heads.push(entries[0]?.key ?? "");
  }
  const remove = async (key: string) => {
    const [result] = await store.commit([{ guards: [], writes: [del(key)] }]);
    subqueues.updates.apply({ type: "delete", key, modRevision: result?.revision ?? 0 });
  };
  // Another worker serves all subqueues but the last hundred.
  for (const key of heads.slice(0, -100)) await remove(key);
  const served: string[] = [];
  while (served.length < 101) {
    for (let reads = subqueues.refill(); reads.length > 0; reads = subqueues.refill()) {
      await Promise.all(reads);
    }
    const entry = subqueues.takeHead();
    served.push(entry?.record.id ?? "");
    await remove(entry?.key ?? "");
  }
  expect(served).toEqual([...keys.slice(-100), "c0"]);
});
