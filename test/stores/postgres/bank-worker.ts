/** A worker that moves money. It sends itself a signal before or after its nth commit. */
import pg from "pg";
import { createApp, defineTask, type TransactionRunner } from "../../../src/index.ts";
import { LONG_LEASE_MS } from "../../support/leases.ts";

const [store = "", signal, when, nth] = process.argv.slice(2);
const pool = new pg.Pool({ connectionString: store, max: 30 }).on("error", () => {});
pool.on("connect", (client) => client.on("error", () => {}));
const hasBooked = new WeakSet<object>();
let commits = 0;

const db: TransactionRunner<pg.PoolClient> = async (work) => {
  const tx = await pool.connect();
  try {
    await tx.query("BEGIN");
    const receipt = await work(tx);
    const isHit = hasBooked.delete(tx) && ++commits === Number(nth);
    if (isHit && when === "before") fault();
    await tx.query("COMMIT");
    if (isHit && when === "after") fault();
    tx.release();
    return receipt;
  } catch (error) {
    tx.release(true);
    throw error;
  }
};

function fault(): void {
  process.send?.("fault");
  process.kill(process.pid, signal);
}

const transfer = defineTask({
  name: "transfer",
  retry: { attempts: 100, backoff: () => 100 },
  async run(id: number, ctx) {
    const move = (name: string, account: number, amount: number) =>
      ctx.transaction(name, db, async (tx) => {
        await tx.query("update accounts set balance = balance + $1 where id = $2", [
          amount,
          account,
        ]);
        const { rows } = await tx.query("insert into ledger (amount) values ($1) returning id", [
          amount,
        ]);
        hasBooked.add(tx);
        return rows[0].id;
      });
    return [await move("debit", id % 50, -id), await move("credit", (id + 1) % 50, id)];
  },
});

process.on("disconnect", () => process.exit());
const app = await createApp({ store, tasks: [transfer], logger: false });
// Real time: a victim's lease must expire while its transaction is open. An early loss is harmless.
const victim = { concurrency: 4, leaseTtl: "2s" } as const;
await app.createWorker(signal ? victim : { concurrency: 25, leaseTtl: LONG_LEASE_MS }).start();
process.on("message", () => app.close().then(() => process.exit()));
