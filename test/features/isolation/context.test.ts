/** What a handler sees of its task in a runner, and what the task sees of its handler. */
import { expect, test } from "vitest";
import { createApp } from "../../../src/app/app.ts";
import { createMemoryStorage } from "../../../src/store/memory/index.ts";
import type { Middleware } from "../../../src/task/define/middleware.ts";
import { defineTask } from "../../../src/task/define/task.ts";
import { actors, derived, type Location, picky, shout } from "./compiled-tasks.ts";
import { errorOf, startWorker } from "./support.ts";
import type { Act } from "./tasks.ts";

const each = test.each([...actors]);

each("isolation: %s: a handler knows its task, and its result is JSON", async (_kind, task) => {
  await using _world = await startWorker([task]);
  const run = async (act: Parameters<typeof task.delay>[0]) => {
    const options = { headers: { tenant: "a" }, priority: 7 };
    return (await task.delay(act, options)).result();
  };
  expect(await run({ act: "context" })).toEqual({
    id: expect.any(String),
    name: task.name,
    queue: "default",
    priority: 7,
    headers: { tenant: "a" },
    attempt: 1,
    fence: expect.any(Number),
  });
  expect(await run({ act: "echo", text: "ä\u2028" })).toBe("ä\u2028");
  expect(await run({ act: "date" })).toEqual({ at: "1970-01-01T00:00:00.000Z" });
  expect(await run({ act: "nothing" })).toBeUndefined();
  expect(await run({ act: "instance" })).toEqual({ rows: "1" });
  await expect(run({ act: "map" })).rejects.toMatchObject({ failure: { code: "NOT_JSON" } });
  for (const act of ["store", "sleep"] as const) {
    await expect(run({ act })).rejects.toMatchObject({
      failure: { name: "NotInRunnerError", code: "NOT_IN_RUNNER" },
    });
  }
});

each("isolation: %s: NaN and Infinity survive, and a lost getter throws", async (_kind, task) => {
  await using _world = await startWorker([task]);
  const numbers = [Number.NaN, Number.POSITIVE_INFINITY];
  const handle = await task.delay({ act: "numbers" });
  expect(await handle.result()).toEqual(numbers);
  expect((await handle.state()).progress?.detail).toEqual(numbers);
  expect(await Array.fromAsync(handle.stream("numbers"))).toMatchObject([{ value: numbers }]);
  const user = await (await task.delay({ act: "getter" })).result();
  expect(() => Object(user).isBlocked).toThrow("without its getter isBlocked");
});

each("isolation: %s: a handler knows its schedule and tick", async (_kind, task) => {
  await using world = await startWorker([task]);
  const input = { act: "tick" } as const;
  await world.app.schedules.create("yearly", { task, input, cron: "@yearly" });
  const run = await world.app.schedules.trigger("yearly");
  const tickMs = Number((await run.state()).schedule?.tick);
  expect(await run.result()).toEqual({ schedule: "yearly", tickMs });
  expect(await (await task.delay(input)).result()).toEqual({});
});

each("isolation: %s: a handler has the key that the worker derives", async (_kind, task) => {
  const keys: string[] = [];
  const run: Middleware["run"] = (attempt, next) => {
    keys.push(attempt.idempotencyKey);
    return next();
  };
  const store = createMemoryStorage().open();
  await using app = await createApp({ store, tasks: [task], middleware: [{ run }] });
  await app.createWorker({ drain: 0 }).start();
  const handle = await task.delay({ act: "key" }, { id: "chosen" });
  const first = await handle.result();
  const second = await (await handle.retry({ input: { act: "key", number: 2 } })).result();
  expect([first, second]).toEqual(keys);
});

each("isolation: %s: an HTTP task can tell whether it sends its key", async (_kind, task) => {
  const parent = defineTask({ name: "parent", run: (act: Act, ctx) => ctx.run(task, act) });
  await using _world = await startWorker([parent, task]);
  expect(await (await parent.delay({ act: "keyed" })).result()).toBe(true);
  expect(await (await task.delay({ act: "keyed" })).result()).toBe(false);
});

each("isolation: %s: user code has Node's own channel to itself", async (_kind, task) => {
  await using _world = await startWorker([task]);
  const handle = await task.delay({ act: "chatter" });
  for await (const { progress } of handle.watch()) if (progress) break;
  await handle.cancel();
  const { heard, location } = (await handle.result()) as { heard: unknown[]; location: Location };
  expect(heard).toEqual([]);
  // The same runner still works, also with messages that need several reads.
  expect(await (await task.delay({ act: "where" })).result()).toEqual(location);
  const text = "ä\n\u2028".repeat(30_000);
  expect(await (await task.delay({ act: "echo", text })).result()).toBe(text);
});

each("isolation: %s: progress and log arrive before the end does", async (_kind, task) => {
  await using _world = await startWorker([task]);
  const handle = await task.delay({ act: "report" });
  expect(await handle.result()).toBe("said");
  expect((await handle.state()).progress).toMatchObject({ detail: { percent: 49 } });
  const { lines } = await handle.log();
  expect(lines.map(({ text }) => text)).toEqual(Array.from({ length: 100 }, (_, n) => `line ${n}`));
  const bad = await task.delay({ act: "badProgress" });
  expect(await errorOf(bad)).toMatchObject({ code: "INVALID_OPTIONS" });
});

each("isolation: %s: a log without end leaves the newest lines", async (_kind, task) => {
  await using _world = await startWorker([task]);
  const handle = await task.delay({ act: "flood" });
  await handle.result();
  const { lines } = await handle.log();
  expect(lines.at(-1)?.text).toMatch(/^line 199999 x+$/);
});

each(
  "isolation: %s: what is thrown arrives as it was, and is judged there",
  async (_kind, task) => {
    await using _world = await startWorker([task]);
    const handle = await task.delay({ act: "fail", text: "the disk is gone" });
    expect(await errorOf(handle)).toMatchObject({
      name: "Error",
      message: "the disk is gone",
      code: "DISK_GONE",
      stack: expect.stringContaining("isolation-tasks."),
      cause: { name: "TypeError", message: "inner" },
    });
    // Its class is in noRetry, and the worker has another one of that name.
    expect(await handle.state()).toMatchObject({ reason: "no-retry", attempts: [{}] });
    const final = await task.delay({ act: "final" });
    await final.settle();
    expect(await final.state()).toMatchObject({ reason: "no-retry", error: { noAlert: true } });
    const program = await task.delay({ act: "programFails" });
    expect(await errorOf(program)).toMatchObject({ exitCode: 73 });
  },
);

test("isolation: retryIf is asked where the handler threw", async () => {
  await using _world = await startWorker([picky]);
  const handle = await picky.delay(undefined);
  expect(await errorOf(handle)).toMatchObject({ message: "no more" });
  expect((await handle.state()).attempts).toHaveLength(2);
});

each("isolation: %s: snooze and retryAt mean the same as inline", async (_kind, task) => {
  await using _world = await startWorker([task]);
  const snoozed = await task.delay({ act: "snooze" });
  await snoozed.result();
  expect(await snoozed.state()).toMatchObject({ snoozed: 1 });
  const again = await task.delay({ act: "again" });
  expect(await again.result()).toEqual({ attempt: 2 });
  expect((await again.state()).attempts[0]?.error).toMatchObject({ message: "not yet" });
});

test("isolation: a derived task and one of a class run isolated, too", async () => {
  await using _world = await startWorker([derived, shout]);
  const words = (list: string[]) => derived.delay({ words: list });
  expect(await (await words(["a", "b"])).result()).toMatch(/^A B in \d+$/);
  expect(await errorOf(await words([]))).toMatchObject({
    code: "DISK_GONE",
    message: "mapped: empty",
  });
  expect(await (await shout.delay({ text: "a" })).result()).toMatch(/^A in thread [1-9]\d*$/);
});
