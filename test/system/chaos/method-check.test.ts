import assert from "node:assert/strict";
import { test } from "vitest";
import { checkMethods } from "../../../chaos/oracle/method-check.ts";
import { type Recorded, Recorder } from "../../../chaos/recorder.ts";
import { type App, createApp } from "../../../src/app/app.ts";
import { del, put } from "../../../src/store/part.ts";
import { defineTask } from "../../../src/task/define/task.ts";
import { restartKey } from "../../../src/task/keys/call-keys.ts";

const work = defineTask({ name: "work", run: () => undefined });
const PROMISE = restartKey("node0", "t1");

/** What a store records while something is done with its one task, t1. */
async function recorded(act: (app: App) => Promise<void>): Promise<readonly Recorded[]> {
  await using app = await createApp({ store: "memory:", tasks: [work] });
  const recorder = new Recorder(app.store);
  await work.delay(undefined, { id: "t1" });
  await act(app);
  await recorder.caughtUp(5_000);
  await recorder.stop();
  return recorder.history;
}

/** A method of t1 that began when that had been taken at a revision. */
function begun(fence: number, startedAt = 0) {
  return { id: "t1", key: "t1", fence, process: "agent0.1", ms: 0, startedAt };
}

test("a method that begins long after its task has ended is a finding, one under way is none", async () => {
  let fence = 0;
  const history = await recorded(async ({ broker }) => {
    const taken = await broker.dequeue("t1");
    fence = taken?.fence ?? 0;
    await taken?.succeed(undefined);
  });
  const { at = 0, revision = 0 } = history.at(-1) ?? {};
  assert.deepEqual(checkMethods([begun(fence, at), begun(fence, at + 900)], history), []);
  const [found] = checkMethods([begun(fence, at + 3_000)], history);
  assert.equal(found?.invariant, "A2");
  assert.match(found?.what ?? "", /^agent0\.1 began a method 3000 ms after its task's end/);
  // Somebody has retried it since.
  assert.deepEqual(checkMethods([begun(revision + 1, at + 3_000)], history), []);
});

test("a method that has ended its agent may not begin again, unless it took that back", async () => {
  const promised = await recorded(async ({ store }) => {
    await store.commit([{ guards: [], writes: [put(PROMISE, Buffer.from("{}"))] }]);
  });
  const { revision = 0 } = promised.at(-1) ?? {};
  assert.deepEqual(checkMethods([begun(revision - 1)], promised), []);
  const [found] = checkMethods([begun(revision + 1)], promised);
  assert.equal(found?.invariant, "A3");
  const withdrawn = await recorded(async ({ store }) => {
    await store.commit([{ guards: [], writes: [put(PROMISE, Buffer.from("{}"))] }]);
    await store.commit([{ guards: [], writes: [del(PROMISE)] }]);
  });
  assert.deepEqual(checkMethods([begun((withdrawn.at(-1)?.revision ?? 0) + 1)], withdrawn), []);
});
