/** What etask starts by itself sees the async context of no request, and of no other task. */
import { AsyncLocalStorage } from "node:async_hooks";
import { afterEach, expect, test } from "vitest";
import { listen } from "../../../src/base/events/events.ts";
import { batched } from "../../../src/task/define/batch.ts";
import type { Middleware } from "../../../src/task/define/middleware.ts";
import { defineTask } from "../../../src/task/define/task.ts";
import { createWorld } from "../../support/world.ts";

const user = new AsyncLocalStorage<string>();
const who = () => user.getStore() ?? "nobody";

afterEach(() => user.disable());

test("async context: a handler and its middleware see neither the enqueuer nor the starter", async () => {
  await using world = createWorld();
  const seen: string[] = [];
  const middleware: Middleware = {
    enqueue: (_call, next) => {
      seen.push(`enqueue as ${who()}`);
      return next();
    },
    run: (_attempt, next) => {
      seen.push(`run as ${who()}`);
      return next();
    },
  };
  const task = defineTask({ name: "task", run: who });
  const app = await world.app([task], { middleware: [middleware] });
  await user.run("admin", () => app.createWorker().start());
  await world.clock.advance(1_000);
  const single = await user.run("anna", () => task.delay());
  expect(await world.drive(single.result())).toBe("nobody");
  const [listed] = await user.run("bob", () => task.delayMany([undefined]));
  expect(await world.drive(listed?.result() ?? Promise.reject())).toBe("nobody");
  expect(seen).toEqual(["enqueue as anna", "run as nobody", "enqueue as bob", "run as nobody"]);
});

test("async context: a task sees nothing of the one whose slot it gets", async () => {
  await using world = createWorld();
  const task = defineTask({
    name: "task",
    run: (name: string) => {
      const before = who();
      user.enterWith(name);
      return before;
    },
  });
  const app = await world.app([task]);
  const handles = await task.delayMany(Array.from({ length: 200 }, (_, n) => `user ${n}`));
  await app.createWorker({ concurrency: 1 }).start();
  const seen = await world.drive(Promise.all(handles.map((handle) => handle.result())));
  expect(new Set(seen)).toEqual(new Set(["nobody"]));
});

test("async context: a step that is a task sees nothing of its workflow, a function does", async () => {
  await using world = createWorld();
  const child = defineTask({ name: "child", run: who });
  const flow = defineTask({
    name: "flow",
    run: (_: undefined, ctx) =>
      user.run("anna", async () => [await ctx.run(child), await ctx.step("own", who)]),
  });
  const app = await world.app([child, flow]);
  await app.createWorker().start();
  await world.clock.advance(1_000);
  expect(await world.drive((await flow.delay(undefined)).result())).toEqual(["nobody", "anna"]);
});

test("async context: the handler of a batch sees the context of none of its tasks", async () => {
  await using world = createWorld();
  const middleware: Middleware = { run: ({ id }, next) => user.run(id, next) };
  const rows = batched({ name: "rows" }, { size: 3, wait: "1s" }, (inputs) => inputs.map(who));
  const app = await world.app([rows], { middleware: [middleware] });
  const handles = await rows.delayMany([undefined, undefined, undefined]);
  await app.createWorker().start();
  const seen = await world.drive(Promise.all(handles.map((handle) => handle.result())));
  expect(seen).toEqual(["nobody", "nobody", "nobody"]);
});

test("async context: subscribers of events, such as the logger, see no request", async () => {
  await using world = createWorld();
  const task = defineTask({ name: "task", run: () => {} });
  await world.app([task]);
  const seen: string[] = [];
  const forget = listen("etask:task:enqueued", () => seen.push(who()));
  await user.run("anna", () => task.delay()).finally(forget);
  expect(seen).toEqual(["nobody"]);
});
