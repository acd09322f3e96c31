import { mkdtemp, readFile, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { gunzipSync } from "node:zlib";
import { expect, test } from "vitest";
import { type App, createApp } from "../../../src/app/app.ts";
import { put } from "../../../src/store/part.ts";
import { defineTask } from "../../../src/task/define/task.ts";
import { createWorld } from "../../support/world.ts";

// What the first version with a promise wrote: records of layout 1, and an embedded file of format
// 2 that holds the same. Both must open whole for ever. They are never made again.

const fixture = (name: string) => readFile(new URL(`./${name}`, import.meta.url));

const echo = () => defineTask({ name: "echo", run: (input: unknown) => input });
const fails = () =>
  defineTask({ name: "fails", run: (_: unknown, { attempt }) => `attempt ${attempt}` });

const WAITING = ["waits", "waits-large", "unique", "throttled"];

async function expectWhole(app: App): Promise<void> {
  const { items } = await app.tasks.list();
  const states = Object.fromEntries(items.map(({ id, state }) => [id, state]));
  expect(states).toMatchObject({
    ...Object.fromEntries(WAITING.map((id) => [id, "pending"])),
    ...{ done: "succeeded", failed: "failed", cancelled: "cancelled" },
  });
  expect(items).toHaveLength(9);
  expect(await app.tasks.get("done")).toMatchObject({
    result: { n: 1 },
    progress: { percent: 100 },
  });
  expect((await app.tasks.log("done")).lines).toMatchObject([{ text: "at work" }]);
  expect(await app.tasks.get("failed")).toMatchObject({
    attempt: 2,
    error: { message: "no disk", code: "E_DISK" },
    attempts: [{ attempt: 1, outcome: "failed" }, { attempt: 2 }],
  });
  expect(await app.tasks.get("waits")).toMatchObject({ priority: 7, headers: { user: "me" } });
  expect((await app.tasks.failed()).items).toMatchObject([{ id: "failed" }]);
  expect(await app.queues.get("disk")).toMatchObject({ settings: { concurrency: 2 } });
  expect(await app.queues.get("paused")).toMatchObject({ paused: { by: "ops" } });
  expect((await app.schedules.list()).items).toMatchObject([{ name: "nightly" }]);
}

test("stored data: records of layout 1 open whole, and all that waits is worked off", async () => {
  await using world = createWorld();
  const records: Record<string, string> = JSON.parse(String(await fixture("records-1.json")));
  for (const [key, value] of Object.entries(records)) {
    world.storage.commit([{ guards: [], writes: [put(key, Buffer.from(value))] }]);
  }
  const app = await world.app([echo(), fails()]);
  const scheduled = await app.tasks.get("scheduled");
  expect(scheduled?.state).toBe("scheduled");
  await expectWhole(app);
  const again = await app.tasks.enqueue("echo", 1, { unique: "sdb" });
  expect(again).toMatchObject({ id: "unique", created: false });
  await app.createWorker({ queues: ["default", "disk"] }).start();
  for (const id of [...WAITING, "scheduled", "scheduled-large"]) {
    const end = await world.drive(app.tasks.handle(id).settle());
    expect([id, end.state]).toEqual([id, "succeeded"]);
  }
  await app.tasks.retry("failed");
  expect(await world.drive(app.tasks.handle("failed").result())).toBe("attempt 3");
});

test("stored data: an embedded file of format 2 opens whole, and works go on", async () => {
  const directory = await mkdtemp(join(tmpdir(), "etask-format-"));
  await writeFile(join(directory, "etask.mdb"), gunzipSync(await fixture("embedded-2.mdb.gz")));
  {
    const tasks = [echo(), fails()];
    await using app = await createApp({ store: `embedded:${directory}`, tasks, beat: false });
    await expectWhole(app);
    await app.createWorker({ queues: ["default", "disk"] }).start();
    const ends = WAITING.map((id) => app.tasks.handle(id).settle());
    expect((await Promise.all(ends)).map(({ state }) => state)).toEqual(
      WAITING.map(() => "succeeded"),
    );
  }
  await rm(directory, { recursive: true });
});
