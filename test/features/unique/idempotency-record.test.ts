import { expect, test } from "vitest";
import type { App } from "../../../src/app/app.ts";
import { prefixRange } from "../../../src/store/range.ts";
import { requestOf } from "../../../src/task/define/enqueue-request.ts";
import type { DelayOptions } from "../../../src/task/define/task-options.ts";
import { idempotencyRecordKey } from "../../../src/task/keys/claim-keys.ts";
import { writing } from "../../support/commit-holds.ts";
import { createWorld } from "../../support/world.ts";

const DAY_MS = 86_400_000;

async function enqueueOnce(app: App, once: string, input: unknown, options: DelayOptions = {}) {
  const request = await requestOf("mail", input, app.host.payloadBytesMax, options);
  return app.host.enqueue({ ...request, once });
}

test("a repeat gets the first call's task for four days, although that task is gone", async () => {
  await using world = createWorld();
  const app = await world.app();
  const first = await enqueueOnce(app, "a", 1);
  await app.broker.remove(first.id);
  const afterBeatAt = async (ms: number) => {
    await world.clock.advance(ms);
    const beat = app.createBeat();
    beat.start();
    await world.clock.advance(60_000);
    await world.drive(beat.stop());
    return enqueueOnce(app, "a", 2);
  };
  expect(await afterBeatAt(4 * DAY_MS - 120_000)).toMatchObject({ id: first.id, created: false });
  expect((await app.tasks.list()).items).toEqual([]);
  expect(await afterBeatAt(120_000)).toMatchObject({ created: true });
});

test("of two simultaneous calls, one creates a task", async () => {
  await using world = createWorld();
  const [app, other] = [await world.app(), await world.app()];
  const held = await world.hold(writing(idempotencyRecordKey("a")), () => enqueueOnce(app, "a", 1));
  const first = await enqueueOnce(other, "a", 2);
  expect(await held.release()).toMatchObject({ id: first.id, created: false });
  expect((await app.tasks.list()).items).toHaveLength(1);
});

test("a call that has joined a unique task is not repeated after that task's end", async () => {
  await using world = createWorld();
  const app = await world.app();
  const holder = await app.tasks.enqueue("mail", 1, { unique: { key: "k" } });
  expect((await enqueueOnce(app, "a", 2, { unique: { key: "k" } })).id).toBe(holder.id);
  await holder.cancel();
  const repeat = await enqueueOnce(app, "a", 2, { unique: { key: "k" } });
  expect(repeat).toMatchObject({ id: holder.id, created: false });
});

test("a repeat does not give a debounced task its old input again", async () => {
  await using world = createWorld();
  const app = await world.app();
  const debounce = { key: "k", wait: "1m" };
  const task = await enqueueOnce(app, "a", 1, { debounce });
  await enqueueOnce(app, "b", 2, { debounce });
  await enqueueOnce(app, "c", 3, { debounce });
  await enqueueOnce(app, "b", 2, { debounce });
  expect((await task.state()).input).toBe(3);
});

test("a list of calls honours their records, and other calls write none", async () => {
  await using world = createWorld();
  const app = await world.app();
  const request = await requestOf("mail", 1, app.host.payloadBytesMax);
  const handles = await app.host.enqueueMany([{ ...request, once: "a" }, request]);
  const [repeat] = await app.host.enqueueMany([{ ...request, once: "a" }]);
  expect(repeat).toMatchObject({ id: handles[0]?.id, created: false });
  expect((await world.store.range(prefixRange("throttle/"))).entries).toHaveLength(1);
});
