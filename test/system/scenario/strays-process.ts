/** A worker whose handlers leave errors behind that nobody handles: how, says an argument. */
import { EventEmitter } from "node:events";
import { setTimeout as sleep } from "node:timers/promises";
import { createApp, defineTask } from "../../../src/index.ts";
import { LONG_LEASE_MS } from "../../support/leases.ts";

const [store = "", how = ""] = process.argv.slice(2);

const slow = defineTask({ name: "slow", run: () => sleep(300) });
const broken = defineTask({
  name: "broken",
  run: () => {
    throw new Error("no stock");
  },
});
const branches = defineTask({
  name: "branches",
  run: async (later: "awaited" | "forgotten", ctx) => {
    const second = (async () => {
      try {
        await ctx.run(broken);
      } catch (cause) {
        throw new Error("the second branch", { cause });
      }
    })();
    await ctx.run(slow);
    return later === "awaited" ? second.catch((error) => `caught ${error.message}`) : "over";
  },
});
const row = defineTask({
  name: "row",
  run: async (n: number, ctx) => {
    const check = () =>
      ctx.step("check", () => {
        if (n === 2) throw new Error("two");
      });
    const forgotten = async () => void (await check());
    forgotten();
    await ctx.step("work", () => sleep(20));
    return n;
  },
});
const rows = defineTask({
  name: "rows",
  run: async (_: unknown, ctx) =>
    (await ctx.map(row, [1, 2, 3], { chunk: 3, failures: "collect" })).toArray(),
});
const beside = defineTask({ name: "beside", run: () => sleep(3_000) });
const stray = defineTask({
  name: "stray",
  run: async () => {
    const fail = async () => {
      await sleep(100);
      throw new Error("left alone");
    };
    if (how === "timer") {
      setTimeout(() => {
        throw new Error("left alone");
      }, 100);
    } else fail();
    await sleep(60_000);
  },
});
const connection = new EventEmitter();
const listener = defineTask({
  name: "listener",
  run: () =>
    new Promise((done) => connection.once("message", (message) => done(message.body.price))),
});

if (how === "connection") setInterval(() => connection.emit("message", {}), 100);
if (how === "own") process.on("unhandledRejection", () => console.log("heard by the program"));
const tasks = [slow, broken, branches, row, rows, beside, stray, listener];
const app = await createApp({ store, tasks });
const worker = app.createWorker({ leaseTtl: LONG_LEASE_MS, concurrency: 10 });
await worker.start();
console.log(`ready ${worker.id}`);
