import { once } from "node:events";
import { mkdtemp, readdir, rm, writeFile } from "node:fs/promises";
import { type AddressInfo, createServer } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterEach, expect, test, vi } from "vitest";
import { type App, createApp, defineSchedule, defineTask } from "../../../src/index.ts";
import { noteEvents } from "../../support/events.ts";

/** What a module of a server holds, as often as it is evaluated. */
const define = (version: number) => defineTask({ name: "greet", run: () => version });

async function inFolder(act: (folder: string) => Promise<void>): Promise<void> {
  const folder = await mkdtemp(join(tmpdir(), "etask-first-use-"));
  try {
    await act(folder);
  } finally {
    await rm(folder, { recursive: true });
  }
}

/** How many threads this process has, as `/proc` tells; 0 where there is none. */
const threads = async () => (await readdir("/proc/self/task").catch(() => [])).length;

afterEach(() => vi.unstubAllEnvs());

test("first use: an app that nobody awaits opens when one of its tasks is used", async () => {
  await inFolder(async (folder) => {
    const directory = join(folder, "store");
    const greet = define(1);
    const coming = createApp({ store: `embedded:${directory}`, tasks: [greet], logger: false });
    expect(await readdir(folder)).toEqual([]);
    const [task, other] = await Promise.all([greet.delay(), greet.delay(undefined, { id: "g" })]);
    expect(await readdir(folder)).toEqual(["store"]);
    const app = await coming;
    expect(await coming).toBe(app);
    expect(await app.tasks.get(task.id)).toMatchObject({ state: "pending" });
    await app.close();
    await expect(greet.delay()).rejects.toMatchObject({ code: "TASK_UNBOUND" });
    expect(other.id).toBe("g");
  });
});

test("first use: the handle of an earlier task opens the app, too", async () => {
  await inFolder(async (folder) => {
    const store = `embedded:${folder}`;
    const earlier = await createApp({ store, tasks: [], logger: false });
    await earlier.tasks.enqueue("greet", undefined, { id: "g" });
    await earlier.close();
    const greet = define(1);
    const coming = createApp({ store, tasks: [greet], logger: false });
    const handle = greet.handle("g");
    expect(JSON.stringify([handle])).toBe('["g"]');
    expect(await handle.state()).toMatchObject({ name: "greet", state: "pending" });
    expect(await handle.cancel()).toMatchObject({ outcome: "cancelled" });
    for await (const { state } of handle.watch()) expect(state).toBe("cancelled");
    await (await coming).close();
  });
});

test("first use: after a failure the next use tries again", { tags: "long" }, async () => {
  await inFolder(async (folder) => {
    const directory = join(folder, "store");
    await writeFile(directory, "in the way");
    const greet = define(1);
    const coming = createApp({ store: `embedded:${directory}`, tasks: [greet], logger: false });
    await expect(greet.delay()).rejects.toMatchObject({ code: "STORE_REFUSED" });
    await expect(coming).rejects.toMatchObject({ code: "STORE_REFUSED" });
    await rm(directory);
    expect((await greet.delay()).created).toBe(true);
    await (await coming).close();
  });
});

test("first use: a wrong option is told at once, and a wait ends with the opening", async () => {
  await expect(createApp({ payloadBytesMax: -1 })).rejects.toMatchObject({
    code: "INVALID_OPTIONS",
  });
  const greet = define(1);
  const silent = createServer().listen(0, "127.0.0.1");
  await once(silent, "listening");
  const { port } = silent.address() as AddressInfo;
  void createApp({ store: `etcd://127.0.0.1:${port}`, tasks: [greet], logger: false });
  const refused = greet.delay(undefined, undefined, { timeout: 50 });
  await expect(refused).rejects.toMatchObject({ code: "STORE_UNAVAILABLE", applied: "no" });
  silent.close();
});

test("reloads: apps of one store share its connection, and end by themselves", {
  tags: "long",
}, async () => {
  await inFolder(async (folder) => {
    const store = `embedded:${folder}`;
    const apps: App[] = [await createApp({ store, tasks: [define(0)], logger: false })];
    const before = await threads();
    for (let version = 1; version <= 20; version += 1) {
      apps.push(await createApp({ store, tasks: [define(version)], logger: false }));
    }
    expect(await threads()).toBeLessThan(before + 5);

    const [first, second] = apps as [App, App];
    const watched = first.tasks.watch().next();
    const closed = expect(watched).rejects.toMatchObject({ code: "STORE_CLOSED" });
    await first.close();
    await closed;
    await expect(first.tasks.get("x")).rejects.toMatchObject({ code: "STORE_CLOSED" });
    expect(await second.tasks.get("x")).toBeUndefined();

    // The connection refuses a store that was deleted, so the next app opens its own.
    await rm(join(folder, "etask.mdb"));
    const next = await createApp({ store, tasks: [define(99)], logger: false });
    await next.tasks.enqueue("greet", undefined, { id: "new" });
    await expect(second.tasks.get("new")).rejects.toMatchObject({ code: "STORE_REFUSED" });
    await Promise.all([...apps, next].map((app) => app.close()));
  });
});

test("reloads: an app that outlives its modules takes over tasks that are defined again", async () => {
  await using app = await createApp({ store: "memory:", tasks: [define(1)], logger: false });
  const worker = app.createWorker();
  await worker.start();
  using noted = noteEvents("etask:task:defined-again");
  const again = define(2);
  expect(await (await again.delay()).result()).toBe(2);
  expect(await (await again.derive({ priority: 1 }).delay()).result()).toBe(2);
  expect(noted.seen).toEqual([{ name: "greet" }]);
  await expect(defineTask({ name: "other", run: () => 0 }).delay()).rejects.toThrow("List it in");
  await app.close();
  await expect(again.delay()).rejects.toThrow("belongs to a closed app");
});

test("reloads: in development a worker runs what the newest app lists", {
  tags: "long",
}, async () => {
  await inFolder(async (folder) => {
    const options = { store: `embedded:${folder}`, logger: false } as const;
    await using app = await createApp({ ...options, tasks: [define(1)] });
    await app.createWorker().start();
    for (const [env, version, expected] of [
      ["test", 2, 1],
      ["development", 3, 3],
    ] as const) {
      vi.stubEnv("NODE_ENV", env);
      const again = define(version);
      await using _next = await createApp({ ...options, tasks: [again] });
      expect(await (await again.delay()).result()).toBe(expected);
    }
  });
});

test("close: the promise closes its app, after the calls that were made before", async () => {
  const greet = define(1);
  const app = createApp({ store: "memory:", tasks: [greet] });
  const enqueued = greet.delay();
  await Promise.all([app.close(), app.close()]);
  expect((await enqueued).created).toBe(true);
  await expect(async () => greet.delay()).rejects.toThrow("closed app");
});

test("close: an unused app is not opened, then or later", async () => {
  await inFolder(async (folder) => {
    const greet = define(1);
    const app = createApp({ store: `embedded:${join(folder, "store")}`, tasks: [greet] });
    await app.close();
    await expect(greet.delay()).rejects.toMatchObject({ code: "STORE_CLOSED" });
    expect(await readdir(folder)).toEqual([]);
  });
});

test("close: schedules are stored first, and wrong options are reported", async () => {
  await using other = await createApp({ store: "memory:" });
  const task = define(1);
  const schedules = [defineSchedule({ name: "hourly", task, every: "1h" })];
  await createApp({ store: other.store, tasks: [task], schedules }).close();
  expect((await other.schedules.list()).items).toHaveLength(1);
  await expect(createApp({ task } as never).close()).rejects.toThrow("task");
});
