import { expect, test } from "vitest";
import { move } from "../../../src/broker/moves/move.ts";
import { PassingStore } from "../../../src/store/passing-store.ts";
import type { KeyRange } from "../../../src/store/range.ts";
import type { RangeOptions, RangePage, Store } from "../../../src/store/store.ts";
import type { TaskContext } from "../../../src/task/define/context.ts";
import { defineTask } from "../../../src/task/define/task.ts";
import { shardOf } from "../../../src/task/keys/ready-keys.ts";
import { readTask, type StoredTask } from "../../../src/task/read/task-reader.ts";
import { currentState } from "../../../src/task/records/current.ts";
import { noteEvents } from "../../support/events.ts";
import { defineHeldTask, defineQuickTask } from "../../support/tasks.ts";
import { createWorld } from "../../support/world.ts";

test("worker: never runs more handlers than its concurrency, and runs that many", async () => {
  await using world = createWorld();
  const { task, calls, running, runningMax } = defineHeldTask<number>("held");
  const app = await world.app([task]);
  await app.createWorker({ concurrency: 7 }).start();
  await task.delayMany(Array.from({ length: 60 }, (_, n) => n));
  await world.until(() => running() === 7);
  await world.clock.advance(60_000);
  expect(calls).toHaveLength(7);
  for (let ended = 0; ended < 60; ended += 1) {
    await world.until(() => calls.length > ended);
    calls[ended]?.end.resolve(ended);
    await world.clock.settle();
  }
  expect(runningMax()).toBe(7);
});

test("worker: a handler knows what it runs", async () => {
  await using world = createWorld();
  const { task, calls } = defineHeldTask<{ a: number }>("held", { priority: 3 });
  const app = await world.app([task]);
  await task.delay({ a: 1 }, { id: "a", headers: { trace: "1" }, queue: "q" });
  await app.createWorker({ queues: ["q"] }).start();
  await world.until(() => calls.length === 1);
  expect(calls[0]?.input).toEqual({ a: 1 });
  expect(calls[0]?.ctx).toMatchObject({
    id: "a",
    name: "held",
    queue: "q",
    priority: 3,
    headers: { trace: "1" },
    attempt: 1,
    fence: world.storage.revision,
    signal: { aborted: false },
  } satisfies Partial<TaskContext> | object);
});

test.each([1, 5])(
  "worker: one with %d places takes by priority, and in a queue by age",
  async (concurrency) => {
    for (let seed = 1; seed <= 5; seed += 1) {
      await using world = createWorld(seed);
      const order: { queue: string; priority: number; n: number }[] = [];
      const task = defineTask({
        name: "t",
        run: (n: number, { queue, priority }) => {
          order.push({ queue, priority, n });
        },
      });
      const app = await world.app([task]);
      const expected: typeof order = [];
      for (let n = 0; n < 300; n += 1) {
        const priority = Math.floor(world.random.next() * 10);
        const queue = n % 3 === 0 ? "a" : "b";
        await task.delay(n, { priority, queue });
        expected.push({ queue, priority, n });
        if (n % 50 === 0) await world.clock.advance(Math.floor(world.random.next() * 100_000));
      }
      expected.sort((a, b) => b.priority - a.priority || a.n - b.n);
      await app.createWorker({ concurrency, queues: ["a", "b"] }).start();
      await world.until(() => order.length === 300);
      expect(order.map(({ priority }) => priority)).toEqual(
        expected.map(({ priority }) => priority),
      );
      for (const name of ["a", "b"]) {
        const inQueue = ({ queue }: { queue: string }) => queue === name;
        expect(order.filter(inQueue)).toEqual(expected.filter(inQueue));
      }
    }
  },
);

test("worker: a flood in one queue holds up nobody in another, unless it is more urgent", async () => {
  await using world = createWorld();
  const order: string[] = [];
  const task = defineTask({ name: "t", run: (text: string) => void order.push(text) });
  const app = await world.app([task]);
  await task.delayMany(
    Array.from({ length: 500 }, () => "flood"),
    { queue: "flood" },
  );
  await task.delayMany(["one", "two", "three"], { queue: "mail" });
  await task.delayMany(["urgent", "urgent"], { queue: "flood", priority: 9 });
  await app.createWorker({ concurrency: 1, queues: ["flood", "mail"] }).start();
  await world.until(() => order.length === 505);
  const first = order.slice(0, 8).join(" ");
  expect(first).toMatch(/^urgent urgent (flood )?one flood two flood three/);
});

test("worker: an urgent task goes before all that wait already", async () => {
  await using world = createWorld();
  const { task, calls } = defineHeldTask<string>("held");
  const app = await world.app([task]);
  await app.createWorker({ concurrency: 1 }).start();
  await task.delayMany(Array.from({ length: 500 }, () => "plain"));
  await world.until(() => calls.length === 1);
  await task.delay("urgent", { priority: 9 });
  await world.clock.settle();
  calls[0]?.end.resolve(0);
  await world.until(() => calls.length === 2);
  expect(calls[1]?.input).toBe("urgent");
});

test("worker: takes from its own queues only", async () => {
  await using world = createWorld();
  const quick = defineQuickTask("quick");
  const app = await world.app([quick]);
  const mail = await quick.delay({ n: 1 }, { queue: "mail" });
  const disk = await quick.delay({ n: 2 }, { queue: "disk" });
  await app.createWorker({ queues: ["mail"] }).start();
  expect(await world.drive(mail.result())).toBe(1);
  await world.clock.advance(120_000);
  expect((await disk.state()).state).toBe("pending");
});

test("worker: kinds that it does not know are left alone and said once each", async () => {
  await using world = createWorld();
  const quick = defineQuickTask("quick");
  const app = await world.app([quick]);
  using unknown = noteEvents("etask:task:kind-unknown");
  const strange = await app.tasks.enqueue("strange", 1, { priority: 9 });
  const worker = app.createWorker();
  await worker.start();
  const known = await quick.delay({ n: 1 });
  expect(await world.drive(known.result())).toBe(1);
  await world.clock.advance(200_000);
  expect(unknown.seen).toEqual([{ id: strange.id, name: "strange", worker: worker.id }]);
  expect(await strange.state()).toMatchObject({ state: "pending", attempt: 0 });
});

test("worker: what it knows is found behind 1,000 tasks that nobody knows, before and after", async () => {
  await using world = createWorld();
  const quick = defineQuickTask("quick");
  const producer = await world.app();
  const strangers = async (count: number) => {
    const all = Array.from({ length: count }, (_, n) =>
      producer.tasks.enqueue("strange", n, { priority: 9 }),
    );
    await Promise.all(all);
  };
  await strangers(1_000);
  const early = await producer.tasks.enqueue("quick", { n: 1 });
  const app = await world.app([quick]);
  await app.createWorker().start();
  expect(await world.drive(early.result({ timeout: "5s" }))).toBe(1);
  await strangers(1_000);
  const late = await producer.tasks.enqueue("quick", { n: 2 });
  expect(await world.drive(late.result({ timeout: "5s" }))).toBe(2);
});

test("worker: two that know different kinds of one queue both find their own in all shards", async () => {
  await using world = createWorld();
  const [disk, mail] = [defineHeldTask<number>("disk"), defineQuickTask("mail")];
  const producer = await world.app();
  const disks = Array.from({ length: 400 }, (_, n) => producer.tasks.enqueue("disk", n));
  const mails = Array.from({ length: 100 }, (_, n) => producer.tasks.enqueue("mail", { n }));
  const handles = (await Promise.all([...disks, ...mails])).slice(400);
  // The one that knows disks is busy for good: it takes nothing that would clear the way.
  await (await world.app([disk.task])).createWorker({ concurrency: 1 }).start();
  await world.until(() => disk.calls.length === 1);
  await (await world.app([mail])).createWorker().start();
  const results = Promise.all(handles.map((handle) => handle.result({ timeout: "10s" })));
  expect(await world.drive(results)).toEqual(Array.from({ length: 100 }, (_, n) => n));
});

test("worker: eight of one kind share a backlog about evenly", async () => {
  await using world = createWorld();
  const counts = new Map<string, number>();
  const apps = await Promise.all(
    Array.from("abcdefgh", (name) => {
      const task = defineTask({
        name: "t",
        run: (_n: number) => {
          counts.set(name, (counts.get(name) ?? 0) + 1);
          // If tasks took no time, one worker could run them all at once.
          return world.clock.sleep(20);
        },
      });
      return world.app([task]);
    }),
  );
  for (const app of apps) await app.createWorker({ concurrency: 5 }).start();
  await world.clock.settle();
  const inputs = Array.from({ length: 400 }, (_, n) => n);
  const handles = await Promise.all(inputs.map((n) => apps[0]?.tasks.enqueue("t", n)));
  await world.drive(Promise.all(handles.map((handle) => handle?.result())));
  expect([...counts.values()].reduce((sum, count) => sum + count, 0)).toBe(400);
  expect(counts.size).toBe(8);
  expect(Math.min(...counts.values())).toBeGreaterThan(25);
});

test("worker: an idle one takes from the shards of one that is full", async () => {
  await using world = createWorld();
  const held = defineHeldTask<number>("t");
  const quick = defineTask({ name: "t", run: (n: number) => n });
  await (await world.app([held.task])).createWorker({ concurrency: 2 }).start();
  await (await world.app([quick])).createWorker({ concurrency: 4 }).start();
  await world.clock.settle();
  const producer = await world.app();
  const inputs = Array.from({ length: 200 }, (_, n) => n);
  const handles = await Promise.all(inputs.map((n) => producer.tasks.enqueue("t", n)));
  await world.until(async () => {
    const { tasks } = await producer.backend.list({ state: "succeeded", limit: 1_000 });
    return tasks.length === 198;
  });
  expect(held.calls).toHaveLength(2);
  for (const { end, input } of held.calls) end.resolve(input);
  expect(await world.drive(Promise.all(handles.map((h) => h.result())))).toEqual(inputs);
});

test("worker: an idle one helps one that is slow, although that goes on taking", async () => {
  await using world = createWorld();
  const { clock } = world;
  const slow = defineTask({
    name: "t",
    run: () => new Promise<void>((end) => clock.after(30, end)),
  });
  const quick = defineTask({ name: "t", run: () => {} });
  await (await world.app([slow])).createWorker({ concurrency: 1 }).start();
  await (await world.app([quick])).createWorker({ concurrency: 4 }).start();
  await clock.settle();
  const startedAt = clock.monotonic();
  const producer = await world.app();
  const handles = await Promise.all(
    Array.from({ length: 400 }, () => producer.tasks.enqueue("t", null)),
  );
  await world.drive(Promise.all(handles.map((handle) => handle.result())));
  // Half of them are the slow one's, and would take it 6 s.
  expect(clock.monotonic() - startedAt).toBeLessThan(3_000);
});

test("worker: tasks that may end a worker start alone, also from the shards of others", async () => {
  await using world = createWorld();
  const full = defineHeldTask<number>("t");
  const helper = defineHeldTask<number>("t");
  await (await world.app([full.task])).createWorker({ concurrency: 1 }).start();
  const producer = await world.app();
  await producer.tasks.enqueue("t", 0);
  await world.until(() => full.calls.length === 1);
  const handles = await Promise.all(
    Array.from({ length: 24 }, () => producer.tasks.enqueue("t", 1)),
  );
  for (const { id } of handles) {
    const stored = (await readTask(world.store, id)) as StoredTask;
    const state = { ...currentState(stored.spec, stored.state), lost: 2 };
    const [result] = await world.store.commit([move(stored, state)]);
    expect(result?.applied).toBe(true);
  }
  await (await world.app([helper.task])).createWorker({ concurrency: 8 }).start();
  for (let count = 1; count <= handles.length - 1; count += 1) {
    await world.until(() => helper.calls.length >= count);
    await world.clock.advance(2_000);
    expect(helper.running()).toBe(1);
    helper.calls[count - 1]?.end.resolve(1);
  }
  expect(helper.runningMax()).toBe(1);
});

test("worker: a search passes what stands at the head of a shard and is known to nobody", async () => {
  await using world = createWorld();
  const held = defineHeldTask<number>("t");
  const quick = defineTask({ name: "t", run: (n: number) => n });
  await (await world.app([held.task])).createWorker({ concurrency: 1 }).start();
  await (await world.app([quick])).createWorker({ concurrency: 1 }).start();
  const producer = await world.app();
  await Promise.all(
    Array.from({ length: 1_200 }, (_, n) => producer.tasks.enqueue("strange", n, { priority: 9 })),
  );
  const handles = await Promise.all(
    Array.from({ length: 40 }, (_, n) => producer.tasks.enqueue("t", n)),
  );
  await world.until(async () => {
    return (await producer.backend.list({ state: "succeeded" })).tasks.length === 39;
  });
  held.calls[0]?.end.resolve(0);
  await world.drive(Promise.all(handles.map((handle) => handle.result())));
});

/** Tells when a worker looks for tasks in several shards at once. */
class SearchedStore extends PassingStore {
  readonly #searched: () => unknown;

  constructor(below: Store, searched: () => unknown) {
    super(below);
    this.#searched = searched;
  }

  override async range(range: KeyRange, options?: RangeOptions): Promise<RangePage> {
    const [start, end] = [range.start, range.end].map(
      (key) => /^ready\/default\/\d/.exec(key)?.[0],
    );
    if (start !== end && options?.limit !== 1) await this.#searched();
    return super.range(range, options);
  }
}

test("worker: one slow answer of the store does not stop searches for long", async () => {
  await using world = createWorld();
  const { clock } = world;
  const full = defineHeldTask<string>("t");
  await (await world.app([full.task])).createWorker({ concurrency: 1 }).start();
  const searches: number[] = [];
  const searched = () => {
    searches.push(clock.monotonic());
    if (searches.length === 1) return new Promise<void>((end) => clock.after(900, end));
    return undefined;
  };
  const decorate = (below: Store) => new SearchedStore(below, searched);
  await (await world.app([full.task], { decorate })).createWorker({ concurrency: 1 }).start();
  await clock.advance(5_000);
  const [first = 0, ...later] = searches;
  expect(later.filter((at) => at > first + 1_000)).not.toEqual([]);
});

test("worker: one that was busy for long takes the most urgent tasks first", async () => {
  await using world = createWorld();
  const full = defineHeldTask<string>("t");
  const { promise: end, resolve: endLong } = Promise.withResolvers<void>();
  const ran: string[] = [];
  const task = defineTask({
    name: "t",
    run: (name: string) => {
      ran.push(name);
      return name === "long" ? end : undefined;
    },
  });
  const producer = await world.app();
  const enqueue = async (id: string, priority = 4) => {
    await producer.tasks.enqueue("t", id.replace(/\d+$/, ""), { id, priority });
    await world.clock.settle();
  };
  await (await world.app([full.task])).createWorker({ concurrency: 1 }).start();
  await enqueue("first");
  await (await world.app([task])).createWorker({ concurrency: 1 }).start();
  await world.clock.advance(5_000);
  await enqueue("long0");
  await world.until(() => ran.includes("long"));
  // Each shard gets one of both, whichever worker owns it.
  const enqueueInShards = async (name: string, priority: number) => {
    const ids = Array.from({ length: 100 }, (_, n) => `${name}${n}`);
    for (const id of new Map(ids.map((each) => [shardOf(each), each])).values()) {
      await enqueue(id, priority);
    }
  };
  await enqueueInShards("old", 4);
  await world.clock.advance(10_000);
  await enqueueInShards("urgent", 9);
  ran.length = 0;
  endLong();
  await world.until(() => ran.length === 16);
  expect(ran).toEqual([...Array(8).fill("urgent"), ...Array(8).fill("old")]);
});
