/** A directive that is thrown counts as returned, and one that is dropped is reported. */
import { setTimeout } from "node:timers/promises";
import { expect, test } from "vitest";
import {
  again,
  batched,
  defineTask,
  isDirective,
  retryAt,
  snooze,
  type TaskContext,
} from "../../../src/index.ts";
import { runHandler, testApp } from "../../../src/testing/index.ts";
import { noteMistakes } from "../../support/mistakes.ts";

type Run = (ctx: TaskContext) => unknown;

const taskOf = (run: Run, name = "task") =>
  defineTask({ name, retry: { attempts: 2 }, run: (_: number, ctx) => run(ctx) });

function throwsOnce(make: (pause: "1h") => unknown) {
  let calls = 0;
  return () => {
    if (++calls === 1) throw make("1h");
    return calls;
  };
}

test.each([snooze, retryAt])("thrown: %o counts as returned everywhere", async (make) => {
  const mapped: unknown[] = [];
  const [inStep, inUndo] = [throwsOnce(make), throwsOnce(make)];
  const item = taskOf(throwsOnce(make), "item");
  const tasks = [
    taskOf(throwsOnce(make), "plain"),
    taskOf(throwsOnce(make)).derive({ mapError: (error) => mapped.push(error) }),
    taskOf((ctx) => ctx.step("a", inStep), "step"),
    taskOf((ctx) => ctx.map(item, [1], { chunk: 2 }), "chunk"),
    taskOf(async (ctx) => {
      const a = () => ctx.step("a", () => 1, { undo: inUndo }).then(() => ctx.sleep("long", "1d"));
      await ctx.race({ a, b: () => ctx.sleep("short", "1s") });
    }, "undo"),
  ];
  await using t = await testApp({ tasks: [...tasks, item], logger: false });
  for (const task of tasks) {
    const start = t.clock.now();
    await t.run(task, 1);
    expect(t.clock.now() - start, task.name).toBeGreaterThanOrEqual(3_600_000);
  }
  expect(mapped).toEqual([]);
  expect(await runHandler(taskOf(throwsOnce(make)), 1)).toEqual(make("1h"));
});

test("thrown: a replay that throws a snooze before its steps is not paused", async () => {
  let isLater = false;
  const once = throwsOnce(snooze);
  const task = taskOf(async (ctx) => {
    if (isLater) once();
    await ctx.step("a", () => (isLater = true));
    await ctx.sleep("wait", "1m");
  });
  await using t = await testApp({ tasks: [task], logger: false });
  await t.run(task, 1);
  expect(once()).toBeGreaterThan(2);
});

test("thrown: in a batch it stays an error", async () => {
  const task = batched({ name: "batch" }, { size: 1 }, (_: number[]) => {
    throw snooze("1s");
  });
  await using t = await testApp({ tasks: [task], logger: false });
  await expect(t.run(task, 1)).rejects.toThrow("snooze() was thrown");
});

async function helper() {
  await Promise.resolve();
  return snooze("1s");
}

test.each<[string, Run]>([
  ["snooze", async () => void (await helper())],
  ["retryAt", () => void retryAt("1s")],
  ["again", () => void again()],
  [
    "snooze",
    () => {
      // A comma at the end of a comment begins no argument,
      snooze("1s");
    },
  ],
  [
    "snooze",
    async (ctx) => {
      if (ctx.attempt > 0) await helper();
    },
  ],
  ["snooze", (ctx) => ctx.step("a", async () => void (await helper()))],
])("dropped: %s is reported once, with its line (%#)", async (name, run) => {
  const task = taskOf(run);
  await using t = await testApp({ tasks: [task], logger: false });
  for (const call of [() => t.run(task, 1), () => runHandler(task, 1)]) {
    using mistakes = noteMistakes();
    await call();
    await call();
    expect(mistakes.seen).toEqual([
      {
        kind: "directive-lost",
        warning: expect.stringContaining(`return ${name}(`),
        at: expect.stringContaining("directives.test.ts"),
      },
    ]);
  }
});

test.each<[string, Run]>([
  ["tested", async () => isDirective(await helper())],
  ["returned", (ctx) => (ctx.attempt === 1 ? retryAt("1s") : 1)],
  ["in a task that fails", () => helper().then(() => Promise.reject(new Error("no")))],
  [
    "in a step that fails",
    (ctx) => ctx.step("a", () => helper().then(JSON.parse as never)).catch(() => 1),
  ],
  ["a module's constant", async () => void (await import("./directive-tasks.ts"))],
  [
    "the loser of ctx.race",
    async (ctx) => {
      await ctx.race({
        a: () => ctx.sleep("a", "1s"),
        b: () => helper().then(() => ctx.sleep("b", "1h")),
      });
    },
  ],
  [
    "the late loser of Promise.race",
    async () => {
      await Promise.race([1, setTimeout(1).then(helper)]);
      await setTimeout(2);
    },
  ],
  [
    "kept for a case that does not occur",
    (ctx) => {
      const later = snooze("1s");
      return ctx.attempt > 1 ? later : 1;
    },
  ],
  [
    "kept in a table",
    (ctx) => {
      const pauses = { busy: snooze("1s"), full: retryAt("1m") };
      return ctx.attempt > 1 ? pauses.busy : 1;
    },
  ],
  [
    "kept from a helper, a ternary or a fallback",
    async (ctx) => {
      const first = await helper();
      const second = ctx.attempt > 1 ? snooze("1m") : snooze("1s");
      const third = ctx.headers.pause ?? snooze("1s");
      const [fourth] = [1].map((ms) => snooze(ms));
      return ctx.attempt > 1 ? [first, second, third, fourth] : 1;
    },
  ],
  ["the prepared loser of Promise.race", () => Promise.race([1, setTimeout(1, snooze("1s"))])],
])("dropped: no warning for a directive that is %s", async (_, run) => {
  using mistakes = noteMistakes();
  const task = taskOf(run);
  await runHandler(task, 1).catch(() => {});
  await using t = await testApp({ tasks: [task], logger: false });
  await t.run(task, 1).catch(() => {});
  expect(mistakes.seen).toEqual([]);
});
