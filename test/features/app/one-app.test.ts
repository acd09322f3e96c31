import { existsSync } from "node:fs";
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, test } from "vitest";
import { batched, createApp, defineSchedule, defineTask } from "../../../src/index.ts";
import { runHandler, testApp } from "../../../src/testing/index.ts";
import { inThread } from "../isolation/compiled-tasks.ts";
import { hiddenTask } from "../isolation/fixtures/hidden.ts";

async function makeStore() {
  const folder = await mkdtemp(join(tmpdir(), "etask-one-app-"));
  const directory = join(folder, "store");
  return {
    options: { store: `embedded:${directory}`, logger: false } as const,
    exists: () => existsSync(directory),
    [Symbol.asyncDispose]: () => rm(folder, { recursive: true }),
  };
}

const MEMORY = { store: "memory:", logger: false } as const;
const defineMail = () => defineTask({ name: "mail", queue: "mail", run: (to: string) => to });

test("test app: it moves the exported app with its options, and opens no real store", async () => {
  await using real = await makeStore();
  const mail = defineMail();
  const schedules = [defineSchedule({ name: "daily", task: mail, input: "all", every: "1d" })];
  const app = createApp({ ...real.options, tasks: [mail], schedules, payloadBytesMax: 10 });
  await using t = await testApp({ app });
  expect(await app).toBe(t.app);
  await expect(mail.delay("much too long")).rejects.toMatchObject({ code: "PAYLOAD_TOO_LARGE" });
  await t.restart();
  expect(await app).toBe(t.app);
  await t.skip("25h");
  expect(await t.enqueued(mail)).toMatchObject([{ result: "all" }]);
  expect(real.exists()).toBe(false);
});

test("test app: an app that is undefined is refused", async () => {
  await expect(testApp({ app: undefined as never })).rejects.toThrow("got undefined");
});

test("test app: it loads an isolated task of the app only to run it", async () => {
  const tasks = [inThread, hiddenTask()];
  await using t = await testApp({ app: createApp({ tasks, logger: false }) });
  expect(await t.run(inThread, { act: "echo", text: "hello" })).toBe("hello");
});

test("test app: an open app uses each test's store, and its own afterwards", {
  tags: "long",
}, async () => {
  await using real = await makeStore();
  const mail = defineMail();
  await using app = await createApp({ ...real.options, tasks: [mail] });
  for (const options of [{ app }, { tasks: [] }]) {
    await using t = await testApp(options);
    const { id } = await mail.delay("a");
    await app.tasks.enqueue("mail", "b");
    expect(await app.tasks.get(id)).toBeDefined();
    expect(await t.enqueued(mail)).toHaveLength(2);
  }
  await mail.delay("c");
  expect((await app.tasks.list()).items).toMatchObject([{ input: "c" }]);
});

test("test app: an app that opens and closes in a test leaves the test's app open", async () => {
  await using real = await makeStore();
  const mail = defineMail();
  await using t = await testApp({ tasks: [mail], worker: { queues: "*" } });
  const request = await createApp({ ...real.options, tasks: [mail] });
  const task = await mail.delay("a");
  await request.close();
  expect(await t.until(task.result())).toBe("a");
  expect(real.exists()).toBe(false);
  await expect(testApp({ app: {} as never })).rejects.toThrow("the result of createApp()");
});

test("test app: tests that overlap each get their own tasks", async () => {
  await using real = await makeStore();
  const mail = defineMail();
  const app = createApp({ ...real.options, tasks: [mail] });
  const opened = [Promise.withResolvers<void>(), Promise.withResolvers<void>()];
  const inputs = opened.map(async ({ resolve }, index) => {
    await using t = await testApp({ app });
    resolve();
    await Promise.all(opened.map(({ promise }) => promise));
    await mail.delay(`${index}`);
    expect(await app).toBe(t.app);
    return (await t.enqueued()).map(({ input }) => input);
  });
  expect(await Promise.all(inputs)).toEqual([["0"], ["1"]]);
});

test("handlers: delay() goes to ctx.app, also if another app opens meanwhile", async () => {
  const [begun, goOn] = [Promise.withResolvers<void>(), Promise.withResolvers<void>()];
  const mail = defineMail();
  const parent = defineTask({
    name: "parent",
    async run(_: undefined, ctx) {
      begun.resolve();
      await goOn.promise;
      const id = await ctx.step("send", async () => (await mail.delay("a")).id);
      return (await ctx.app.tasks.get(id))?.input;
    },
  });
  const many = batched({ name: "many" }, { size: 2, wait: 1 }, async (all, ctx) => {
    const task = await ctx.app.tasks.get((await mail.delay("b")).id);
    return all.map(() => task?.input);
  });
  await using app = await createApp({ ...MEMORY, tasks: [parent, many, mail] });
  await app.createWorker().start();
  const first = await parent.delay(undefined);
  await begun.promise;
  await using other = await createApp({ ...MEMORY, tasks: [mail] });
  goOn.resolve();
  expect(await first.result()).toBe("a");
  expect(await (await many.delay()).result()).toBe("b");
  expect((await other.tasks.list()).items).toEqual([]);
});

test("handlers: runHandler passes on an app, and asks for a missing one", async () => {
  const count = defineTask({
    name: "count",
    run: (_: undefined, { app }) => app.ownWorkers.length,
  });
  await using app = await createApp(MEMORY);
  expect(await runHandler(count, undefined, { app })).toBe(0);
  await expect(runHandler(count, undefined)).rejects.toThrow("pass the app option");
});

test("closing: delay() and its handles continue while the store has an open app", {
  tags: "long",
}, async () => {
  await using real = await makeStore();
  const mail = defineMail();
  await using staying = await createApp({ ...real.options, tasks: [mail] });
  const leaving = await createApp({ ...real.options, tasks: [mail] });
  const task = await mail.delay("a");
  const result = task.result();
  const views = task.watch();
  await views[Symbol.asyncIterator]().next();
  const own = leaving.tasks.handle(task.id).result();
  const ended = expect(own).rejects.toMatchObject({ code: "STORE_CLOSED" });
  const goOn = Promise.withResolvers<void>();
  async function* slowly() {
    yield await goOn.promise.then(() => "b");
  }
  const enqueued = mail.delayMany(slowly());
  await leaving.close();
  await ended;
  goOn.resolve();
  expect(await enqueued).toMatchObject({ created: 1 });
  await task.setPriority(9);
  await staying.createWorker({ queues: ["mail"] }).start();
  expect(await result).toBe("a");
  const states = [];
  for await (const { state } of views) states.push(state);
  expect(states.at(-1)).toBe("succeeded");
});
