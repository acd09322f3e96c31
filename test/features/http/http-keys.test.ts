/** Which `Idempotency-Key` an HTTP task sends. */
import { expect, test } from "vitest";
import { createApp } from "../../../src/app/app.ts";
import { decodeJson, encodeJson } from "../../../src/base/values/json.ts";
import { group } from "../../../src/canvas/index.ts";
import { httpTask } from "../../../src/kinds/http/index.ts";
import { createMemoryStorage } from "../../../src/store/memory/index.ts";
import { put } from "../../../src/store/part.ts";
import type { TaskContext } from "../../../src/task/define/context.ts";
import type { Middleware } from "../../../src/task/define/middleware.ts";
import { type BaseTask, defineTask } from "../../../src/task/define/task.ts";
import { taskKey } from "../../../src/task/keys/keyspace.ts";
import { HttpServer, json } from "./http-server.ts";

type Start = (ctx: TaskContext, pay: BaseTask<number, unknown>, cents: number) => Promise<unknown>;

/** A workflow whose HTTP step fails in both of its attempts. */
async function openShop(start: Start = (ctx, pay, cents) => ctx.run(pay, cents)) {
  const server = await HttpServer.open((_request, response) => json(response, null, 503));
  const retry = { attempts: 2, backoff: "immediate" } as const;
  const pay = httpTask<number>({ name: "pay", url: server.url(), retry });
  const price = { cents: 5 };
  const order = defineTask({ name: "order", run: (_, ctx) => start(ctx, pay, price.cents) });
  const keys = new Set<string>();
  const run: Middleware["run"] = (attempt, next) => {
    if (attempt.name === "pay") keys.add(attempt.idempotencyKey);
    return next();
  };
  const store = createMemoryStorage().open();
  const app = await createApp({ store, tasks: [order, pay], middleware: [{ run }], logger: false });
  await app.createWorker().start();
  return {
    ...{ app, order, pay, price, keys },
    /** The keys of the requests since the last call. */
    sent: () => server.arrived.splice(0).map(({ headers }) => headers["idempotency-key"]),
    /** Rewrites a task as an earlier release has stored it, which sent its id. */
    removeKeyed: async (id: string) => {
      const key = taskKey(id, "spec");
      const spec = Object(decodeJson((await store.get(key))?.value as Uint8Array));
      const parent = spec.parent && { ...spec.parent, keyed: undefined };
      const stored = encodeJson({ ...spec, parent, keyed: undefined });
      await store.commit([{ guards: [], writes: [put(key, stored)] }]);
    },
    [Symbol.asyncDispose]: async () => {
      await app.close();
      await server[Symbol.asyncDispose]();
    },
  };
}

test.each<[string, Start]>([
  ["child", (ctx, pay, cents) => ctx.run(pay, cents)],
  ["task of a map", (ctx, pay, cents) => ctx.map(pay, [cents])],
  ["part of a canvas", (ctx, pay, cents) => ctx.run(group({ pay }), cents)],
])("http keys: a %s sends its key, which a reused id does not repeat", async (_name, start) => {
  await using shop = await openShop(start);
  await (await shop.order.delay(undefined, { id: "cart" })).settle();
  await shop.app.tasks.remove("cart");
  await (await shop.order.delay(undefined, { id: "cart" })).settle();
  const [first, second] = shop.keys;
  expect(shop.sent()).toEqual([first, first, second, second]);
});

test("http keys: each input of a chunk sends its own", async () => {
  await using shop = await openShop((ctx, pay) => ctx.map(pay, [5, 5], { chunk: 2 }));
  await (await shop.order.delay()).settle();
  const sent = shop.sent();
  expect([sent.length, new Set(sent).size]).toEqual([4, 2]);
});

test("http keys: a top-level task sends its id", async () => {
  await using shop = await openShop();
  await (await shop.pay.delay(5, { id: "charge-1" })).settle();
  expect(shop.sent()).toEqual(["charge-1", "charge-1"]);
});

test("http keys: a top-level task gets a new key with each other input, and only then", async () => {
  await using shop = await openShop();
  const handle = await shop.pay.delay(5, { id: "charge-1" });
  await handle.settle();
  shop.sent();
  const keysOfRetry = async (options: { input?: number } = {}) => {
    await (await handle.retry(options)).settle();
    return [...new Set(shop.sent())];
  };
  expect(await keysOfRetry()).toEqual(["charge-1"]);
  expect(await keysOfRetry({ input: 5 })).toEqual(["charge-1"]);
  const corrected = await keysOfRetry({ input: 6 });
  expect(await keysOfRetry()).toEqual(corrected);
  expect(await keysOfRetry({ input: 6 })).toEqual(corrected);
  const changedBack = await keysOfRetry({ input: 5 });
  expect(["charge-1", ...corrected, ...changedBack]).toHaveLength(3);
  expect(new Set(["charge-1", ...corrected, ...changedBack]).size).toBe(3);
});

test("http keys: an edit changes the key only if the task has begun", async () => {
  await using shop = await openShop();
  const handle = await shop.pay.delay(5, { id: "charge-1", in: "1h" });
  await shop.app.tasks.edit("charge-1", { input: 6, in: 0 });
  await handle.settle();
  expect(shop.sent()).toEqual(["charge-1", "charge-1"]);
  await shop.app.queues.pause("default");
  await handle.retry();
  await shop.app.tasks.edit("charge-1", { input: 7 });
  await shop.app.queues.resume("default");
  await shop.app.tasks.handle("charge-1").settle();
  const [, second] = shop.keys;
  expect(shop.sent()).toEqual([second, second]);
});

test("http keys: a task whose input 0.10.0 has corrected goes on sending its id", async () => {
  await using shop = await openShop();
  const handle = await shop.pay.delay(5, { id: "charge-1" });
  await handle.settle();
  await (await handle.retry({ input: 6 })).settle();
  await shop.removeKeyed("charge-1");
  shop.sent();
  await (await handle.retry()).settle();
  expect(shop.sent()).toEqual(["charge-1", "charge-1"]);
});

test("http keys: a step that 0.4.0 has stored sends its id until its input changes", async () => {
  await using shop = await openShop();
  const handle = await shop.order.delay(undefined, { id: "cart" });
  await handle.settle();
  await shop.removeKeyed("cart/pay");
  shop.sent();
  await (await handle.retry()).settle();
  expect(shop.sent()).toEqual(["cart/pay", "cart/pay"]);
  shop.price.cents = 6;
  await (await handle.retry()).settle();
  const [, second] = shop.keys;
  expect(shop.sent()).toEqual([second, second]);
});

test("http keys: a step that has sent its key keeps it in a retry", async () => {
  await using shop = await openShop();
  const handle = await shop.order.delay();
  await handle.settle();
  await (await handle.retry()).settle();
  const [key] = shop.keys;
  expect(shop.sent()).toEqual(Array(4).fill(key));
});
