import { expect, test } from "vitest";
import { batched } from "../../../src/task/define/batch.ts";
import type { LimitsOption } from "../../../src/task/define/limit-options.ts";
import { defineTask } from "../../../src/task/define/task.ts";
import { createWorld, type World } from "../../support/world.ts";

type Limit = LimitsOption<string>;

const key = (label: string) => label;
const FAIR: Limit = { key, ready: 1 };

/** Task types by letter, and `p` without a limit. A task's label begins with its type's letter. */
async function createQueue(world: World, limits: Record<string, Limit>, runMs = 100) {
  const started: string[] = [];
  const run = (label: string) => {
    started.push(label);
    return new Promise<void>((resolve) => world.clock.after(runMs, resolve));
  };
  const plain = defineTask<string>({ name: "p", run });
  const limited = new Map(
    Object.entries(limits).map(([name, limit]) => [name, defineTask<string>({ name, run, limit })]),
  );
  const app = await world.app([plain, ...limited.values()]);
  const wait = (ms: number) =>
    world.drive(new Promise<void>((resolve) => world.clock.after(ms, resolve)));
  return {
    wait,
    started,
    purge: () => world.drive(app.queues.purge("default", { confirm: "default" })),
    /** Enqueues tasks of one type. */
    async add(labels: Iterable<string>, priority = 5) {
      const inputs = [...labels];
      const task = limited.get(inputs[0]?.[0] ?? "") ?? plain;
      await world.drive(task.delayMany(inputs, { priority }));
      await wait(10);
    },
    /** Starts workers, and returns the labels of the first starts. */
    async firstStarts(count: number, workers = 1, concurrency = 1) {
      await world.drive(app.queues.pause("default"));
      for (let at = 0; at < workers; at += 1) {
        await world.drive(app.createWorker({ concurrency }).start());
      }
      await wait(1_000);
      await world.drive(app.queues.resume("default"));
      await world.until(() => started.length >= count);
      return started.slice(0, count).join("");
    },
  };
}

const countOf = (letter: string, starts: string) => starts.split(letter).length - 1;

test.each<{ limit: Limit }>([
  { limit: { running: 50 } },
  { limit: { unfinished: 50 } },
  { limit: { starts: "100/1m" } },
  { limit: [{ running: 50 }, { across: "api", starts: "100/1m" }] },
])("limits: tasks without a key start by age: $limit", async ({ limit }) => {
  await using world = createWorld();
  const queue = await createQueue(world, { a: limit, b: { running: 50 } });
  for (const labels of ["aaa", "bb", "pp", "aa", "p", "b"]) await queue.add(labels);
  await queue.wait(20_000);
  expect(await queue.firstStarts(11)).toBe("aaabbppaapb");
});

test.each<Limit>([{ starts: "2/1s" }, { starts: "20/1s", cost: 10 }])(
  "limits: a rate is used beside a newer backlog: %o",
  async (limit) => {
    await using world = createWorld();
    const queue = await createQueue(world, { a: limit });
    await queue.add("a".repeat(8));
    await queue.add("p".repeat(100));
    expect(countOf("a", await queue.firstStarts(70))).toBe(8);
  },
);

test("limits: a rate with room keeps up with a steady backlog", async () => {
  await using world = createWorld();
  const queue = await createQueue(world, { a: { starts: "100/1m" } });
  for (let round = 0; round < 20; round += 1) {
    await queue.add("a");
    await queue.add("ppppppppp");
    if (round === 5) await queue.firstStarts(1);
    await queue.wait(980);
  }
  expect(queue.started.slice(0, 120).join("")).toBe("appppppppp".repeat(12));
});

test.each<{ limit: Limit }>([
  { limit: FAIR },
  { limit: { key, running: 50 } },
  {
    limit: [
      { across: "api", running: 50 },
      { key, running: 50 },
    ],
  },
])("limits: older keyed tasks alternate with plain ones: $limit", async ({ limit }) => {
  await using world = createWorld();
  const queue = await createQueue(world, { k: limit, a: { running: 50 } });
  for (const labels of ["pp", "aa", "kkkkk", "aa", "ppppp", "k"]) await queue.add(labels);
  expect(await queue.firstStarts(17)).toBe("ppaakakakpkpkpppk");
});

test("limits: the turn of a new key does not hold up an old key", async () => {
  await using world = createWorld();
  const queue = await createQueue(world, { k: FAIR });
  for (const labels of [["k1", "k1", "k1"], "pppppp", ["k2"]]) await queue.add(labels);
  expect(await queue.firstStarts(8)).toBe("k1pk2pk1pk1p");
});

test("limits: priority comes before alternation", async () => {
  await using world = createWorld();
  const queue = await createQueue(world, { k: FAIR, a: { running: 50 } });
  await queue.add("kk");
  await queue.add("pp");
  await queue.add("aa", 7);
  await queue.add("kk", 8);
  await queue.add("pp", 9);
  expect(await queue.firstStarts(10)).toBe("ppkkaakpkp");
});

async function expectAlternation(keys: number) {
  await using world = createWorld();
  const queue = await createQueue(world, { k: FAIR, a: { running: 50 } });
  await queue.add(Array.from({ length: keys }, (_, at) => `k${at}`));
  await queue.add("ppp");
  await queue.add("aaa");
  expect((await queue.firstStarts(12)).replace(/\d/g, "")).toBe("kpkpkpkakaka");
}

test("limits: many keys do not hold up plain tasks", () => expectAlternation(100));

test("limits: nor do 21,000 keys", { tags: "long" }, () => expectAlternation(21_000));

test.each<[Limit, number, number]>([
  [{ running: 50 }, 50, 60],
  [FAIR, 24, 36],
])("limits: several workers share their starts likewise: %o", async (limit, least, most) => {
  await using world = createWorld();
  const queue = await createQueue(world, { a: limit });
  await queue.add("a".repeat(80));
  await queue.wait(10_000);
  await queue.add("p".repeat(200));
  const count = countOf("a", await queue.firstStarts(60, 3));
  expect(count).toBeGreaterThanOrEqual(least);
  expect(count).toBeLessThanOrEqual(most);
});

test("limits: keyed and plain tasks alternate at a rate that they share", async () => {
  await using world = createWorld();
  const shared = { across: "api", starts: "1/1s" } as const;
  const queue = await createQueue(world, { k: [{ key, ready: 1 }, shared], a: shared });
  for (const labels of ["kkkkkk", "aaa", "p".repeat(100)]) await queue.add(labels);
  expect((await queue.firstStarts(90)).replaceAll("p", "").slice(0, 6)).toBe("kakaka");
});

test("limits: a whole batch alternates with a keyed task", async () => {
  await using world = createWorld();
  const started: string[] = [];
  const run = (label: string) => started.push(label);
  const keyed = defineTask<string>({ name: "k", run, limit: FAIR });
  const rows = batched({ name: "p" }, { size: 3 }, async (labels: string[]) => labels.map(run));
  const app = await world.app([keyed, rows]);
  await world.drive(app.queues.pause("default"));
  await world.drive(app.createWorker({ concurrency: 1 }).start());
  await world.drive(keyed.delayMany([..."kkk"]));
  await world.drive(rows.delayMany([..."pppppp"]));
  await world.drive(app.queues.resume("default"));
  await world.until(() => started.length === 9);
  expect(started.join("")).toBe("kpppkpppk");
});

test("limits: purged keyed tasks do not let a newer one pass a plain task", async () => {
  await using world = createWorld();
  const queue = await createQueue(world, { k: FAIR }, 10_000);
  await queue.add("p");
  await queue.firstStarts(1);
  // The worker is full, and knows only the first tasks of this line.
  await queue.add(Array.from({ length: 12 }, () => "k1"));
  expect(await queue.purge()).toBe(12);
  for (const labels of ["p", ["k2"]]) await queue.add(labels);
  await world.until(() => queue.started.length === 3);
  expect(queue.started).toEqual(["p", "p", "k2"]);
});

test("limits: urgent tasks do not use up the turns of plain tasks", async () => {
  await using world = createWorld();
  const queue = await createQueue(world, { k: FAIR }, 1_000);
  for (const labels of ["kkkkkk", "ppp"]) await queue.add(labels);
  await queue.firstStarts(1);
  for (let round = 1; round <= 5; round += 1) {
    await queue.add("u", 9);
    await world.until(() => queue.started.length > 2 * round);
  }
  expect(queue.started.join("")).toBe("kupukupukup");
});

test.each([
  { across: "api", running: 1 },
  { across: "api", starts: "1/1s" },
] as const)(
  "limits: several workers alternate at a limit that both kinds share: %o",
  async (shared) => {
    await using world = createWorld();
    const queue = await createQueue(world, { k: [{ key, ready: 1 }, shared], a: shared });
    for (const letter of "ka") await queue.add(letter.repeat(30));
    const count = countOf("k", await queue.firstStarts(30, 3, 4));
    expect(count).toBeGreaterThanOrEqual(13);
    expect(count).toBeLessThanOrEqual(17);
  },
);
