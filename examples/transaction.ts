// An order and its task are committed together, or not at all. Needs `pg` and a database:
// ETASK_STORE=postgres://USER:PASSWORD@HOST:PORT/DATABASE node examples/transaction.ts
import { createApp, defineTask } from "etask";
import pg from "pg";

const url = process.env.ETASK_STORE ?? "";
if (!url.startsWith("postgres")) throw new Error("Set ETASK_STORE to a postgres:// URL.");

const ship = defineTask({
  name: "order.ship",
  run: (order: number) => `order ${order} is shipped`,
});
const app = await createApp({ tasks: [ship] });
await app.createWorker().start();

const tx = new pg.Client(url);
await tx.connect();
await tx.query("CREATE TEMPORARY TABLE orders (id int PRIMARY KEY)");

for (const [order, end] of [
  [1, "ROLLBACK"],
  [2, "COMMIT"],
] as const) {
  await tx.query("BEGIN");
  await tx.query("INSERT INTO orders VALUES ($1)", [order]);
  const task = await ship.delay(order, { tx });
  await tx.query(end);
  console.log(`${end}: ${await task.result().catch((error: Error) => error.message)}`);
}

await tx.end();
await app.close();
