/**
 * A worker for transfers: `worker.ts URL`. Each half of a transfer returns a random receipt. On
 * PostgreSQL it is a transaction that also inserts the receipt into the table `moves`.
 */
import { subscribe } from "node:diagnostics_channel";
import { createApp, defineTask, type TaskContext } from "etask";
import pg from "pg";
import { systemClock } from "../../src/base/time/clock.ts";
import { systemRandom } from "../../src/base/values/random.ts";

const [url = ""] = process.argv.slice(2);
const db = url.startsWith("postgres") ? new pg.Pool({ connectionString: url, max: 4 }) : undefined;
db?.on("error", () => {});

function move(ctx: TaskContext, half: "debit" | "credit"): Promise<string> {
  if (!db) return ctx.step(half, () => systemRandom.hex(8));
  return ctx.transaction(half, db, async (tx) => {
    const receipt = systemRandom.hex(8);
    await tx.query("insert into moves values ($1, $2, $3)", [ctx.id, half, receipt]);
    return receipt;
  });
}

const transfer = defineTask({
  name: "transfer",
  retry: { attempts: 20, delay: "100ms" },
  async run(_: null, ctx) {
    await ctx.step("check", ({ signal }) => systemClock.sleep(700, signal));
    const debit = await move(ctx, "debit");
    await ctx.step("tell the bank", ({ signal }) => systemClock.sleep(700, signal));
    return { debit, credit: await move(ctx, "credit") };
  },
});

// A warning for correct code is a fault, so it ends the worker.
subscribe("etask:code:mistake", (mistake) => {
  console.error(mistake);
  process.exit(1);
});
const app = await createApp({ store: url, tasks: [transfer], logger: false });
process.on("disconnect", () => process.exit());
await app.createWorker({ concurrency: 40, leaseTtl: "6s" }).start();
process.send?.("ready");
