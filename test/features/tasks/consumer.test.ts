import { expect, test } from "vitest";
import type { App } from "../../../src/app/app.ts";
import { StoreUnavailableError } from "../../../src/store/store-errors.ts";
import { defineTask } from "../../../src/task/define/task.ts";
import { inFlightRange } from "../../../src/task/keys/keyspace.ts";
import { readyRange } from "../../../src/task/keys/ready-keys.ts";
import { dropSessions } from "../../support/sessions.ts";
import { defineHeldTask } from "../../support/tasks.ts";
import { troubledApp } from "../../support/troubled-store.ts";
import { createWorld } from "../../support/world.ts";

const echo = () => defineTask({ name: "echo", run: (input: unknown) => input });
const refused = (code: string) => ({ code });

async function waitingIds(app: App): Promise<string[]> {
  return (await app.broker.list()).tasks.map(({ id }) => id);
}

test("dequeue: takes a waiting task, with all that its handler would know", async () => {
  await using world = createWorld();
  const task = echo();
  const app = await world.app([task]);
  const handle = await task.delay({ a: 1 }, { id: "a", headers: { trace: "1" } });
  const taken = await app.broker.dequeue("a");
  expect(taken).toMatchObject({
    id: "a",
    name: "echo",
    input: { a: 1 },
    headers: { trace: "1" },
    attempt: 1,
    fence: world.storage.revision,
  });
  expect(await handle.state()).toMatchObject({ state: "running", attempt: 1 });
  expect(await waitingIds(app)).toEqual([]);
  expect(await app.broker.dequeue("a")).toBeUndefined();
  await expect(app.broker.dequeue("b")).rejects.toMatchObject(refused("TASK_NOT_FOUND"));
});

test("dequeue: it succeeds with its progress and result, once, and leaves no hand behind", async () => {
  await using world = createWorld();
  const task = echo();
  const app = await world.app([task]);
  const handle = await task.delay(1, { id: "a" });
  const taken = await app.broker.dequeue("a");
  await taken?.progress(50, { disk: 1 });
  await taken?.succeed({ done: true });
  expect(await handle.state()).toMatchObject({
    state: "succeeded",
    result: { done: true },
    progress: { percent: 100, detail: { disk: 1 } },
  });
  expect((await world.store.range(inFlightRange())).entries).toEqual([]);
  for (const again of [taken?.succeed(), taken?.fail("no"), taken?.release(), taken?.progress(1)]) {
    await expect(again).rejects.toMatchObject(refused("ATTEMPT_STALE"));
  }
});

test("dequeue: it fails with whatever it is given, and is not tried again", async () => {
  await using world = createWorld();
  const task = echo();
  const app = await world.app([task]);
  const handle = await task.delay(1, { id: "a", retry: { attempts: 5 } });
  await (await app.broker.dequeue("a"))?.fail(new RangeError("disk 2 is gone"));
  expect(await handle.settle()).toMatchObject({
    state: "failed",
    error: { name: "RangeError", message: "disk 2 is gone" },
  });
});

test("dequeue: what is given back stands where it stood, the attempt not counted", async () => {
  await using world = createWorld();
  const task = echo();
  const app = await world.app([task]);
  await task.delay("x".repeat(5_000), { id: "a" });
  await task.delay(1, { id: "b" });
  const before = (await world.store.range(readyRange())).entries.map(({ key }) => key);
  for (let round = 0; round < 3; round += 1) {
    const taken = await app.broker.dequeue("a");
    expect(taken?.attempt).toBe(1);
    await taken?.release();
  }
  expect((await world.store.range(readyRange())).entries.map(({ key }) => key)).toEqual(before);
  expect(await app.backend.get("a")).toMatchObject({ state: "pending", attempt: 0 });
});

test("dequeue: bad results and reports are refused before anything is written", async () => {
  await using world = createWorld();
  const task = echo();
  const app = await world.app([task], { payloadBytesMax: 1_000 });
  await task.delay(1, { id: "a" });
  const taken = await app.broker.dequeue("a");
  const { revision } = world.storage;
  const large = "x".repeat(20_000);
  await expect(taken?.succeed(new Map())).rejects.toMatchObject(refused("NOT_JSON"));
  await expect(taken?.succeed(large)).rejects.toMatchObject(refused("PAYLOAD_TOO_LARGE"));
  await expect(taken?.progress(1, large)).rejects.toMatchObject(refused("PAYLOAD_TOO_LARGE"));
  await expect(taken?.progress("5" as never)).rejects.toMatchObject(refused("INVALID_OPTIONS"));
  expect(world.storage.revision).toBe(revision);
  await taken?.succeed();
});

test("dequeue: once its session is gone the task is rescued, and the old hand is stale", async () => {
  await using world = createWorld();
  const { task, calls } = defineHeldTask("held");
  const app = await world.app([task]);
  await task.delay(undefined, { id: "a" });
  const taken = await app.broker.dequeue("a");
  await (await world.app([defineHeldTask("other").task])).createWorker().start();
  await world.clock.settle();
  await dropSessions(world);
  await world.until(() => taken?.lost.aborted === true);
  await world.until(async () => (await app.backend.get("a"))?.state === "pending");
  expect(await app.backend.get("a")).toMatchObject({ attempt: 1 });
  const again = await world.drive(app.broker.dequeue("a"));
  expect(again?.attempt).toBe(2);
  expect(again?.fence).toBeGreaterThan(taken?.fence ?? 0);
  await expect(taken?.succeed()).rejects.toMatchObject(refused("ATTEMPT_STALE"));
  await again?.succeed();
  expect(calls).toEqual([]);
});

test("dequeue: closing the app gives back what is held, the attempt not counted", async () => {
  await using world = createWorld();
  const task = echo();
  const app = await world.app([task]);
  await task.delay(1, { id: "a" });
  await app.broker.dequeue("a");
  const other = await world.app([task]);
  await other.createWorker().start();
  await world.drive(app.close());
  expect(await world.drive(other.tasks.handle("a").result())).toBe(1);
  expect(await other.backend.get("a")).toMatchObject({ attempt: 1 });
});

test("dequeue: an app whose session could not be opened, or ended, closes all the same", async () => {
  await using world = createWorld();
  const task = echo();
  const { app, store } = await troubledApp(world, [task]);
  await task.delayMany([1, 2], (n) => ({ id: `t${n}` }));
  const gone = new StoreUnavailableError("gone", "no");
  store.trouble = () => ({ at: "before", error: gone });
  await expect(app.broker.dequeue("t1")).rejects.toBe(gone);
  store.trouble = undefined;
  expect(await app.broker.dequeue("t1")).toMatchObject({ id: "t1" });
  store.away = true;
  await world.drive(app.close());
});

test("dequeue: a take whose answer is lost is held by who asked, not by nobody", async () => {
  await using world = createWorld();
  const task = echo();
  const { app, store } = await troubledApp(world, [task]);
  await task.delay(1, { id: "a" });
  let refusals = 3;
  store.trouble = (parts) => {
    const takes = parts.some(({ writes }) => writes.some(({ key }) => key === "task/a#state"));
    if (!takes || refusals === 0) return undefined;
    refusals -= 1;
    return { at: "before", error: new StoreUnavailableError("gone", "no") };
  };
  const taken = await world.drive(app.broker.dequeue("a"));
  expect(taken).toMatchObject({ id: "a", attempt: 1 });
});

test("dequeue: of many who want one task one gets it, and no hands pile up", async () => {
  await using world = createWorld();
  const task = echo();
  const apps = await Promise.all([1, 2, 3, 4].map(() => world.app([echo()])));
  await (await world.app([task])).tasks.enqueue("echo", 1, { id: "a" });
  const all = await Promise.all(apps.map((app) => app.broker.dequeue("a")));
  expect(all.filter((taken) => taken !== undefined)).toHaveLength(1);
  await world.clock.settle();
  expect((await world.store.range(inFlightRange())).entries).toHaveLength(1);
});
