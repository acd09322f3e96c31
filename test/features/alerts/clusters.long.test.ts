import { expect, test } from "vitest";
import { systemClock } from "../../../src/base/time/clock.ts";
import { rpcTask } from "../../../src/kinds/rpc/index.ts";
import { put } from "../../../src/store/part.ts";
import { defineTask } from "../../../src/task/define/task.ts";
import { releaseKey } from "../../../src/task/keys/stat-keys.ts";
import { readWorkers } from "../../../src/task/read/live-workers.ts";
import { readReleases } from "../../../src/task/read/releases.ts";
import { encodeRecord } from "../../../src/task/records/records.ts";
import { resolveRelease } from "../../../src/worker/release.ts";
import { diagnose } from "../../support/diagnose.ts";
import { createWorld, type World } from "../../support/world.ts";
import { openCluster, until } from "../fleets/cluster.ts";

const [never, always] = [() => false, () => true];

async function openFleet(world: World, noAlert = false) {
  const app = await world.app([]);
  let count = 0;
  const clusters = async (options = {}) =>
    (await diagnose(app.store, world.clock, options)).filter(({ code }) =>
      code?.startsWith("failures-on"),
    );
  const start = async (name: string, fails: (input: number) => boolean, release?: string) => {
    const run = (input: number) => {
      if (fails(input)) throw Object.assign(new Error("no disk"), { noAlert });
    };
    const own = await world.app([defineTask({ name: "job", retry: { attempts: 3 }, run })]);
    const worker = own.createWorker({ name, ...(release && { release }) });
    await world.drive(worker.start());
    return () => world.drive(worker.stop());
  };
  /** Enqueues two tasks a second. Returns the headlines of all clusters seen meanwhile. */
  const work = async (seconds: number) => {
    const seen = new Set<string | undefined>();
    for (const end = count + 2 * seconds; count < end; count += 1) {
      const options = { id: `t${count}`, tags: ["all", `customer:${count % 5}`, `order:${count}`] };
      await world.drive(app.tasks.enqueue("job", count, options));
      await world.clock.advance(500);
      if (count % 10 < 9) continue;
      for (const { message } of await clusters())
        seen.add(/failing (.*?)(\. | \()/.exec(message)?.[1]);
    }
    return [...seen];
  };
  return { app, start, work, clusters };
}

test("clusters: a worker is named although retries succeed elsewhere, until it is stopped", async () => {
  await using world = createWorld();
  const { app, start, work, clusters } = await openFleet(world);
  const reports = async () => (await readWorkers(app.store)).filter(({ outcomes }) => outcomes);
  let isBroken = false;
  await start("good", never, "v1");
  const stop = await start("bad", () => isBroken, "v1");
  expect(await work(60)).toEqual([]);
  expect(await reports()).toEqual([]);
  isBroken = true;
  expect(await work(55)).toEqual(["on worker bad"]);
  expect((await app.tasks.failed()).items).toEqual([]);
  expect((await clusters())[0]?.message).toMatch(/no disk.*against 0 of \d+ others/);
  await stop();
  expect(await work(20)).toEqual([]);
  expect(await reports()).toEqual([]);
});

const OUTAGES = [[1, 1], ...[1, 2, 3, 4, 5].map((seed) => [3, seed])] as [number, number][];

test.each(OUTAGES)("clusters: an outage of %i workers names nothing: %i", async (count, seed) => {
  await using world = createWorld(seed);
  const { start, work } = await openFleet(world);
  let isDown = false;
  for (let n = 0; n < count; n += 1) await start(`w${n}`, () => isDown, "v1");
  for (isDown of [false, true, false]) expect(await work(60)).toEqual([]);
});

test("clusters: a tag whose last tasks ran during an outage is not named after it", async () => {
  await using world = createWorld();
  const { app, start, work } = await openFleet(world);
  let isDown = true;
  await start("only", () => isDown);
  for (let n = 0; n < 9; n += 1) await world.drive(app.tasks.enqueue("job", n, { tags: ["rare"] }));
  await work(30);
  isDown = false;
  expect(await work(150)).toEqual([]);
});

test("clusters: routine errors name no worker, release or tag", async () => {
  await using world = createWorld();
  const { start, work } = await openFleet(world, true);
  await start("old", (input) => input % 5 === 2, "v1");
  await start("new", always, "v2");
  expect(await work(60)).toEqual([]);
});

test("clusters: random failures name nothing", async () => {
  await using world = createWorld();
  const { start, work } = await openFleet(world);
  for (const name of ["a", "b", "c"]) await start(name, () => world.random.next() < 0.3, name);
  expect(await work(150)).toEqual([]);
});

test("clusters: a tag is named to those who may see it, until it works again", async () => {
  await using world = createWorld();
  const { app, start, work, clusters } = await openFleet(world);
  let bad = 2;
  for (const name of ["a", "b"]) await start(name, (input) => input % 5 === bad);
  expect(await work(40)).toEqual(["with the tag customer:2"]);
  const hidden = await clusters({ see: (task: object) => ({ ...task, tags: [] }) });
  expect(hidden).toHaveLength(1);
  expect(JSON.stringify([hidden, await readWorkers(app.store)])).not.toContain("customer");
  bad = -1;
  await work(120);
  expect(await clusters()).toEqual([]);
});

test.each(["beside", "after"])(
  "clusters: a release that fails %s another is named",
  async (when) => {
    await using world = createWorld();
    const { start, work } = await openFleet(world);
    const stopOld = await start("old", never, "v1");
    await work(20);
    if (when === "after") await stopOld();
    const stops = [await start("a", always, "v2"), await start("b", always, "v2")];
    expect(await work(40)).toEqual(["on release v2"]);
    for (const stop of stops) await stop();
    await start("back", never, "v1");
    expect(await work(20)).toEqual([]);
  },
);

test("clusters: a node is named", async () => {
  const task = rpcTask<string>({
    name: "probe",
    method: "work",
    agent: (node) => node,
    retry: { attempts: 1 },
  });
  await using cluster = await openCluster([task]);
  await cluster.startAgent("good", { methods: { work: () => null } });
  await cluster.startAgent("bad", {
    methods: { work: () => Promise.reject(new Error("no disk")) },
  });
  await cluster.startWorker();
  for (let n = 0; n < 20; n += 1) await (await task.delay(n % 2 ? "good" : "bad")).settle();
  await until(async () => (await readWorkers(cluster.app.store))[0]?.outcomes);
  expect(await diagnose(cluster.app.store, systemClock)).toContainEqual(
    expect.objectContaining({
      code: "failures-on-node",
      advice: expect.stringMatching(/drain bad$/),
    }),
  );
});

test("release: attempts record it, and deploys and rollbacks are kept for 30 days", async () => {
  await using world = createWorld();
  const { app, start } = await openFleet(world);
  const task = await app.tasks.enqueue("job", 1, {
    retry: { attempts: 9, delay: "1m", backoff: "constant" },
  });
  for (const release of ["v1", "v1", "v2", "v1"]) {
    const fails = () => release === "v1";
    const stops = [await start("a", fails, release), await start("b", fails, release)];
    expect((await app.workers.list()).items).toMatchObject([{ release }, { release }]);
    await world.clock.advance("25s");
    for (const stop of stops) await stop();
  }
  expect((await task.state()).attempts.map(({ release }) => release)).toEqual(["v1", "v2"]);
  const changes = await readReleases(app.store);
  expect(changes.map(({ release }) => release)).toEqual(["v1", "v2", "v1"]);
  expect(await readReleases(app.store, changes[1]?.at)).toEqual(changes.slice(1));
  const old = { release: "v0", at: world.clock.now() - 31 * 86_400_000, queues: [] };
  await app.store.commit([
    { guards: [], writes: [put(releaseKey(old.at, "w"), encodeRecord(old))] },
  ]);
  expect(await readReleases(app.store)).toHaveLength(4);
  // The Beat removes old statistics 2 to 4 minutes after each hour.
  await world.clock.advance("3m");
  expect(await readReleases(app.store)).toEqual(changes);
});

test("release: comes from the option, or from the platform", () => {
  expect(resolveRelease("v1", { ETASK_RELEASE: "v2" })).toBe("v1");
  expect(resolveRelease(undefined, { ETASK_RELEASE: "", RENDER_GIT_COMMIT: "a".repeat(40) })).toBe(
    "a".repeat(12),
  );
  expect(resolveRelease(undefined, { FLY_IMAGE_REF: "registry.fly.io/app:d-1" })).toBe("d-1");
  expect(resolveRelease(undefined, {})).toBeUndefined();
  expect(() => resolveRelease(7)).toThrow("release must be a string of 1 to 64 characters; got 7");
});
