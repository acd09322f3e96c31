/**
 * Reading a getter that a task's result has lost throws. A step's result may become an input, so it
 * also causes one warning for each task type and class.
 */
import * as ai from "ai";
import { expect, onTestFinished, test, vi } from "vitest";
import { z } from "zod";
import { runAgent } from "../../../src/ai/index.ts";
import { chain } from "../../../src/canvas/index.ts";
import { encrypt } from "../../../src/codec/index.ts";
import { createApp, defineTask } from "../../../src/index.ts";
import { runHandler, testApp } from "../../../src/testing/index.ts";
import { compiledProgram } from "../../support/compiled-program.ts";
import { noteEvents } from "../../support/events.ts";
import { startProgram } from "../../support/program.ts";
import { createWorld } from "../../support/world.ts";
import { modelOf } from "../ai/mock-model.ts";
import { User } from "./getter-tasks.ts";

const LOST = { className: "User", getters: ["isBlocked", "orders"] };

function noteWarnings(): string[] {
  const lines: string[] = [];
  const spy = vi.spyOn(console, "warn").mockImplementation((line) => void lines.push(line));
  onTestFinished(() => spy.mockRestore());
  return lines;
}

function flowNamed(name: string) {
  return defineTask({
    name,
    async run(_: null, ctx) {
      await ctx.step("load", () => ({ users: [new User(), new User()] }));
      return ctx.step("reload", () => new User());
    },
  });
}

function expectLost(user: unknown): void {
  expect(user).toEqual({ id: 7 });
  const message = expect.stringMatching(/without its getter isBlocked\..*toJSON/);
  expect(() => (user as User).isBlocked).toThrow(
    expect.objectContaining({ code: "NOT_JSON", message }),
  );
}

test.each([
  ["plain", {}],
  ["encrypted", { codec: encrypt({ keys: [Buffer.alloc(32, 1).toString("base64")] }) }],
])("getters: reading one of a %s result throws, and nothing warns", async (_, options) => {
  using events = noteEvents("etask:task:getters-lost");
  const check = defineTask({ name: "getters.check", run: () => ({ users: [{}, new User()] }) });
  await using t = await testApp({ tasks: [check], ...options });
  const handle = await check.delay();
  const waits = await t.until(Promise.all([handle.result(), handle.result()]));
  const views = [await handle.settle(), await handle.state(), ...(await t.app.tasks.list()).items];
  const results = [...waits, ...views.map((view) => Object(view).result), await runHandler(check)];
  expect(results).toHaveLength(6);
  for (const { users } of results) {
    expect(users[0].isBlocked).toBeUndefined();
    expectLost(users[1]);
  }
  expect(events.seen).toEqual([]);
});

test("getters: reading one throws after a workflow or a canvas has passed it on", async () => {
  const load = defineTask({ name: "getters.load", run: (_: unknown) => new User() });
  const all = defineTask({ name: "getters.map", run: (_: null, ctx) => ctx.map(load, [1]) });
  const flow = flowNamed("getters.passed");
  await using t = await testApp({ tasks: [load, all, flow], logger: false });
  expectLost(await t.run(flow, null));
  expectLost((await t.run(all, null))[0]);
  expectLost(await t.run(chain(load, load), null));
});

test("getters: reading one throws for a task that was taken by hand", async () => {
  await using app = await createApp({ store: "memory:" });
  const handle = await app.tasks.enqueue("manual", 1);
  await (await app.broker.dequeue(handle.id))?.succeed(new User());
  expectLost(await handle.result());
});

test("getters: reading one throws for a call by name that shares a result", async () => {
  await using world = createWorld();
  const run = vi.fn(() => new User());
  const check = defineTask({ name: "getters.unique", unique: () => "one", run });
  const { tasks } = await world.app();
  await world.drive(tasks.enqueue(check.name));
  const second = await world.drive(tasks.enqueue(check.name));
  await world.drive((await world.app([check])).createWorker().start());
  expectLost(await world.drive(second.result()));
  expect(run).toHaveBeenCalledOnce();
});

test("getters: one warning names the step, the class, its getters and the fix", async () => {
  const warnings = noteWarnings();
  const flow = flowNamed("getters.flow");
  await using t = await testApp({ tasks: [flow] });
  expect([await t.run(flow, null), await t.run(flow, null)]).toEqual([{ id: 7 }, { id: 7 }]);
  expect(warnings).toEqual([
    expect.stringMatching(/step load of getters.flow .* User, .*isBlocked, orders.* plain object/),
  ]);
});

test("getters: each task type warns, also in the chunks of a map", async () => {
  using events = noteEvents("etask:task:getters-lost");
  const item = defineTask({ name: "getters.item", run: (_: number) => new User() });
  const all = defineTask({
    name: "getters.all",
    async run(_: null, ctx) {
      await ctx.map(item, [1, 2, 3], { chunk: 2 });
      await ctx.step("load", () => new User());
    },
  });
  await using t = await testApp({ tasks: [item, all] });
  await t.run(all, null);
  expect(events.seen).toMatchObject([item, all].map(({ name }) => ({ name, ...LOST })));
});

test("getters: a class that is declared in the handler warns once", async () => {
  using events = noteEvents("etask:task:getters-lost");
  const local = defineTask({
    name: "getters.local",
    run(_: null, ctx) {
      class Cart {
        items = [1];
        get size() {
          return this.items.length;
        }
      }
      return ctx.step("load", () => new Cart());
    },
  });
  await runHandler(local, null);
  await runHandler(local, null);
  expect(events.seen).toHaveLength(1);
});

test("getters: a value that loses none causes no warning", async () => {
  using events = noteEvents("etask:task:getters-lost");
  class Row {
    id = 1;
    save(): void {}
  }
  const field = { value: 1, enumerable: true };
  const values = [
    new Row(),
    new Date(0),
    Object.assign(new User(), { toJSON: () => "user" }),
    Object.defineProperties(new User(), { isBlocked: field, orders: field }),
    Object.defineProperty({}, "total", { get: () => 1, enumerable: true }),
  ];
  const none = defineTask({
    name: "getters.none",
    run: (_: null, ctx) => ctx.step("load", () => values),
  });
  await runHandler(none, null);
  expect(events.seen).toEqual([]);
});

test("getters: runHandler warns of steps and given steps, once each", async () => {
  const warnings = noteWarnings();
  await Promise.all([
    runHandler(flowNamed("getters.step"), null),
    runHandler(flowNamed("getters.given"), null, { steps: { load: 1, reload: new User() } }),
  ]);
  await using _app = await createApp({ store: "memory:" });
  await runHandler(flowNamed("getters.beside-app"), null);
  expect(warnings.map((line) => /result of (.*) contains/.exec(line)?.[1]).sort()).toEqual([
    "step load of getters.beside-app",
    "step load of getters.step",
    "step reload of getters.given",
  ]);
});

test("getters: the result of an agent's tool causes the warning too", async () => {
  using events = noteEvents("etask:task:getters-lost");
  const execute = () => ({ to: [new User()], at: new Date(0), file: new Uint8Array(1) });
  const tools = { mail: ai.tool({ inputSchema: z.object({}), execute }) };
  const agent = defineTask({
    name: "getters.agent",
    async run(_: null, ctx) {
      await runAgent(ctx, { model: modelOf("Sent"), prompt: "mail", tools });
    },
  });
  await runHandler(agent, null);
  const source = "result of step agent:tool:mail:call0 of getters.agent";
  expect(events.seen).toEqual([{ name: agent.name, source, ...LOST }]);
});

test("getters: the worker warns for an isolated child", { tags: "long" }, async () => {
  const tasks = compiledProgram(new URL("./getter-tasks.ts", import.meta.url));
  await using program = await startProgram(`
    import { createApp } from "etask";
    import { isolated, parent } from ${JSON.stringify(tasks)};
    const app = await createApp({ store: "memory:", tasks: [isolated, parent] });
    await app.createWorker({ concurrency: 2 }).start();
    await Promise.all([1, 2].map(async () => (await parent.delay()).result()));
    await app.close();
  `);
  expect(await program.ended, program.text).toBe(0);
  expect(program.lines).toEqual([expect.stringMatching(/getters.isolated .*isBlocked, orders/)]);
});
