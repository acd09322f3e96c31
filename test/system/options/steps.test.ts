/** What the matrix cannot show with one call for each cell. */
import { expect, test } from "vitest";
import { chain, each, group } from "../../../src/canvas/index.ts";
import { defineTask } from "../../../src/index.ts";
import { noteEvents } from "../../support/events.ts";
import { createWorld } from "../../support/world.ts";

test("options: the headers of a canvas reach every part, also after an edit", async () => {
  await using world = createWorld();
  const seen: unknown[] = [];
  const part = defineTask({
    name: "part",
    run: (n: number, ctx) => {
      seen.push(ctx.headers);
      return [n, n];
    },
  });
  const pair = group({ a: part, b: part });
  const app = await world.app([part]);
  const headers = { locale: "de" };
  const task = await world.drive(chain(part, each(pair)).delay(1, { headers }));
  await world.drive(task.edit(2));
  await world.drive(app.createWorker().start());
  expect((await world.drive(task.result()))[1]).toEqual({ a: [2, 2], b: [2, 2] });
  expect(seen).toEqual(Array(5).fill(headers));
});

test("options: a part has its fixed tags while no worker can create it", async () => {
  await using world = createWorld();
  const limit = { running: 1, key: (n: number) => String(n) };
  const far = defineTask({ name: "far", queue: "far", limit, tags: ["a"], run: (n: number) => n });
  const near = defineTask({ name: "near", run: (n: number) => n });
  await world.drive((await world.app([near])).createWorker().start());
  const producer = await world.app([near, far]);
  await world.drive(chain(near, far).delay(1));
  const waiting = async () => (await producer.tasks.list({ queue: "far" })).items;
  await world.until(async () => (await waiting()).length > 0);
  expect(await waiting()).toMatchObject([{ tags: ["a"] }]);
});

test("options: a chunk tells undefined from null, also when a retry swaps them", async () => {
  await using world = createWorld();
  let inputs = [undefined, null];
  const seen: unknown[] = [];
  const item = defineTask({
    name: "item",
    run: (input: undefined | null) => {
      if (seen.push(input) <= 2) throw new Error("Not yet.");
    },
  });
  const flow = defineTask({ name: "flow", run: (_, ctx) => ctx.map(item, inputs, { chunk: 2 }) });
  await world.drive((await world.app([item, flow])).createWorker().start());
  const task = await world.drive(flow.delay());
  expect((await world.drive(task.settle())).state).toBe("failed");
  inputs = [null, undefined];
  await world.drive((await world.drive(task.retry())).result());
  expect(seen).toStrictEqual([undefined, null, null, undefined]);
});

test("options: an edit warns only if the new input does not give the task's key", async () => {
  await using world = createWorld();
  using warnings = noteEvents("etask:task:option-ignored");
  type Order = { readonly id?: string; readonly note?: string };
  const unique = ({ id }: Order) => (id as string).toUpperCase();
  const order = defineTask({ name: "order", unique, run: (_: Order) => {} });
  await world.app([order]);
  const task = await world.drive(order.delay({ id: "a" }));
  await world.drive(task.edit({ id: "a", note: "urgent" }));
  expect(warnings.seen).toEqual([]);
  // The key function throws for this input.
  await world.drive(task.edit({}));
  await world.drive(task.edit({ id: "b" }));
  expect(warnings.seen).toMatchObject([{ name: "order", option: "unique" }]);
  expect((await task.state()).unique).toBe("A");
});
