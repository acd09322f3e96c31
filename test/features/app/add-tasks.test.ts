/** `app.addTasks`: tasks that join an open app. */
import { expect, test } from "vitest";
import { createApp, declareTask, defineTask } from "../../../src/index.ts";
import { testApp } from "../../../src/testing/index.ts";

const echo = (name: string, options: object = {}) =>
  defineTask({ name, ...options, run: (input: string) => `${name} ${input}` });

test("only workers that are created afterwards run and advertise an added task", async () => {
  const declared = declareTask<string, string>({ name: "declared" });
  await using t = await testApp({ tasks: [echo("first"), declared] });
  const unstarted = t.app.createWorker();
  const late = echo("late");
  await t.app.addTasks([late, declared.implement({ run: (input) => `declared ${input}` })]);
  await unstarted.start();
  const handles = [await late.delay("a"), await declared.delay("b")];
  await t.skip("5m");
  for (const handle of handles) expect(await handle.state()).toMatchObject({ state: "pending" });
  expect((await t.app.workers.list()).items.map(({ kinds }) => kinds)).toEqual([
    ["first"],
    ["first"],
  ]);
  await t.app.createWorker().start();
  const results = Promise.all(handles.map((handle) => handle.result()));
  expect(await t.until(results)).toEqual(["late a", "declared b"]);
});

test("a refused call adds nothing", async () => {
  const shared = (running: number) => ({ limit: { running, across: "shared" } });
  await using t = await testApp({ tasks: [echo("first", shared(1))] });
  const innocent = echo("innocent", { limit: { running: 3 } });
  for (const [other, code] of [
    [echo("first"), "TASK_DUPLICATE"],
    [echo("innocent"), "TASK_DUPLICATE"],
    [echo("other", shared(2)), "LIMIT_CONFLICT"],
    [{} as never, "INVALID_OPTIONS"],
  ] as const) {
    await expect(t.app.addTasks([innocent, other])).rejects.toMatchObject({ code });
  }
  await expect(t.app.addTasks(innocent as never)).rejects.toThrow("must be a list");
  await expect(innocent.delay("a")).rejects.toMatchObject({ code: "TASK_UNBOUND" });
  await expect(t.app.limits.get("innocent")).rejects.toThrow("There is no limit");
  await t.app.addTasks([innocent]);
  expect(await t.app.limits.get("innocent")).toBeDefined();
});

test("of concurrent calls for one name the first wins, and the same task may come again", async () => {
  await using t = await testApp({ tasks: [] });
  const [one, other] = [echo("late", { limit: { running: 1 } }), echo("late")];
  const calls = [one, other, one, echo("next")].map((task) => t.app.addTasks([task]));
  const ends = (await Promise.allSettled(calls)).map(({ status }) => status);
  expect(ends).toEqual(["fulfilled", "rejected", "fulfilled", "fulfilled"]);
  expect(t.app.registry.tasks.map(({ name }) => name)).toEqual(["late", "next"]);
});

test("a closed app refuses, and closing releases the added tasks", async () => {
  const app = await createApp({ store: "memory:" });
  const [added, overtaken] = [echo("added"), echo("overtaken")];
  await app.addTasks([added]);
  const closed = { code: "STORE_CLOSED" };
  const refused = expect(app.addTasks([overtaken])).rejects.toMatchObject(closed);
  await app.close();
  await refused;
  await expect(app.addTasks([echo("late")])).rejects.toMatchObject(closed);
  await expect(added.delay("a")).rejects.toThrow("belongs to a closed app");
  await expect(overtaken.delay("a")).rejects.toThrow("is not registered");
});

test("testApp({ app }) has the app's added tasks, and keeps its own to itself", async () => {
  await using app = await createApp({ store: "memory:" });
  const before = echo("before");
  await app.addTasks([before]);
  for (const input of ["a", "b"]) {
    await using t = await testApp({ app });
    expect(await t.run(before, input)).toBe(`before ${input}`);
    const during = echo("during");
    await app.addTasks([during]);
    await app.createWorker().start();
    expect(await t.run(during, input)).toBe(`during ${input}`);
  }
  expect(app.registry.names).toEqual(["before"]);
});
