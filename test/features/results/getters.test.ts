/** A result that is stored without its getters causes one warning for each task type and class. */
import * as ai from "ai";
import { expect, onTestFinished, test, vi } from "vitest";
import { z } from "zod";
import { runAgent } from "../../../src/ai/index.ts";
import { createApp, defineTask } from "../../../src/index.ts";
import { runHandler, testApp } from "../../../src/testing/index.ts";
import { compiledProgram } from "../../support/compiled-program.ts";
import { noteEvents } from "../../support/events.ts";
import { startProgram } from "../../support/program.ts";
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
      return new User();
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
    run() {
      class Cart {
        items = [1];
        get size() {
          return this.items.length;
        }
      }
      return new Cart();
    },
  });
  await runHandler(local);
  await runHandler(local);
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
  await runHandler(defineTask({ name: "getters.none", run: () => values }));
  expect(events.seen).toEqual([]);
});

test("getters: runHandler warns of results, steps and given steps, once each", async () => {
  const warnings = noteWarnings();
  await Promise.all([
    runHandler(defineTask({ name: "getters.result", run: () => new User() })),
    runHandler(flowNamed("getters.step"), null),
    runHandler(flowNamed("getters.given"), null, { steps: { load: 1, reload: new User() } }),
  ]);
  await using _app = await createApp({ store: "memory:" });
  await runHandler(flowNamed("getters.beside-app"), null);
  expect(warnings.map((line) => /result of (.*) contains/.exec(line)?.[1]).sort()).toEqual([
    "getters.result",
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

test("getters: the worker warns for an isolated task", { tags: "long" }, async () => {
  const tasks = compiledProgram(new URL("./getter-tasks.ts", import.meta.url));
  await using program = await startProgram(`
    import { createApp } from "etask";
    import { isolated } from ${JSON.stringify(tasks)};
    const app = await createApp({ store: "memory:", tasks: [isolated] });
    await app.createWorker({ concurrency: 2 }).start();
    await Promise.all([1, 2].map(async () => (await isolated.delay()).result()));
    await app.close();
  `);
  expect(await program.ended, program.text).toBe(0);
  expect(program.lines).toEqual([expect.stringMatching(/getters.isolated .*isBlocked, orders/)]);
});
