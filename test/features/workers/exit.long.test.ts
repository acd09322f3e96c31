/** What a worker gives back when its process exits without stopping it. */

import { expect, onTestFinished, test } from "vitest";
import { createApp, defineTask } from "../../../src/index.ts";
import { prefixRange } from "../../../src/store/range.ts";
import { compiledProgram } from "../../support/compiled-program.ts";
import { HANG_MS } from "../../support/hang.ts";
import { LONG_LEASE_MS } from "../../support/leases.ts";
import { openFolder, Program } from "../../support/program.ts";

const PROGRAM = new URL("./exit-program.ts", import.meta.url);

async function setup(type: string, how = "exit") {
  const folder = await openFolder();
  const store = `embedded:${folder.path}/store`;
  const task = defineTask({ name: type, limit: { running: 1 }, run: (_seconds: number) => "done" });
  const app = await createApp({ store, tasks: [task], logger: false, beat: false });
  const program = new Program([compiledProgram(PROGRAM), store, type, how]);
  onTestFinished(async () => {
    for (const each of [program, app, folder]) await each[Symbol.asyncDispose]();
  });
  await program.line(/^ready/);
  const start = async () => {
    const handle = await task.delay(600);
    const progress = async () => (await app.tasks.get(handle.id))?.progress;
    await expect.poll(progress, { timeout: HANG_MS }).toBeDefined();
    return handle;
  };
  const workersAfterExit = async () => {
    program.signal("SIGALRM");
    expect(await program.ended).toBe(how === "exit" ? 0 : 1);
    return (await app.workers.list()).items;
  };
  return { app, store, task, start, workersAfterExit };
}

test.each(["exit", "rejection"])("exit: tasks and permits return, as a crash (%s)", async (how) => {
  const { app, task, start, workersAfterExit } = await setup("inline", how);
  const [first, second] = [await start(), await task.delay(0)];
  expect(await workersAfterExit()).toEqual([]);
  const { entries } = await app.store.range(prefixRange(""));
  expect(entries.filter(({ lease }) => lease !== undefined)).toEqual([]);
  await app.createWorker({ leaseTtl: LONG_LEASE_MS }).start();
  expect([await first.result(), await second.result()]).toEqual(["done", "done"]);
  const lost = async () => (await app.workers.lost()).items;
  await expect.poll(lost, { timeout: HANG_MS }).toMatchObject([{ tasks: [first.id] }]);
});

test.each(["command", "thread", "child"])("exit: a running %s keeps the lease", async (type) => {
  const { start, workersAfterExit } = await setup(type);
  await start();
  expect(await workersAfterExit()).toHaveLength(1);
});

test("exit: a command that has outlasted its attempt keeps the lease", async () => {
  const { app, start, workersAfterExit } = await setup("command");
  const handle = await start();
  await app.tasks.cancel(handle.id, { grace: 0 });
  expect(await handle.settle()).toMatchObject({ state: "cancelled" });
  expect(await workersAfterExit()).toHaveLength(1);
});

test.each(["command", "thread"])("exit: a finished %s does not keep the lease", async (type) => {
  const { task, workersAfterExit } = await setup(type);
  await (await task.delay(0)).result();
  expect(await workersAfterExit()).toEqual([]);
});

test.each([
  ["a crash loop", "exit", "succeeded"],
  ["its own exits", "handler", "failed"],
])("exit: after the first, a task waits out the lease in %s", async (_, how, state) => {
  const { app, store, start, workersAfterExit } = await setup("inline");
  const { id } = await start();
  expect(await workersAfterExit()).toEqual([]);
  for (const attempt of [2, 3]) {
    await using program = new Program([compiledProgram(PROGRAM), store, "inline", how]);
    await program.line(/^ready/);
    const view = () => app.tasks.get(id);
    const running = { state: "running", attempt, progress: { percent: attempt } };
    await expect.poll(view, { timeout: HANG_MS }).toMatchObject(running);
    program.signal("SIGALRM");
    await program.ended;
    const { entries } = await app.store.range(prefixRange("worker/"));
    expect(entries.map(({ key }) => key)).toContain(`worker/${(await view())?.worker}`);
    for (const { lease } of entries) await app.store.revoke(lease as string);
  }
  await app.createWorker({ leaseTtl: LONG_LEASE_MS }).start();
  expect(await app.tasks.handle(id).settle()).toMatchObject({ state });
});

test("exit: a task that was lost once and has ended does not keep the lease", async () => {
  const { app, store, start, workersAfterExit } = await setup("inline");
  const handle = await start();
  await workersAfterExit();
  await using program = new Program([compiledProgram(PROGRAM), store, "inline", "exit"]);
  const view = () => app.tasks.get(handle.id);
  await expect.poll(view, { timeout: HANG_MS }).toMatchObject({ state: "running", attempt: 2 });
  await app.tasks.cancel(handle.id, { grace: 0 });
  await handle.settle();
  // The next task runs only after the worker has released the first one.
  await start();
  program.signal("SIGALRM");
  await program.ended;
  expect((await app.workers.list()).items).toEqual([]);
});
