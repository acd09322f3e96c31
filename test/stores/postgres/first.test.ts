/** The smoke test of PostgreSQL; the files beside it run with `npm test -- --all`. */
import pg from "pg";
import { afterAll, beforeAll, expect, test } from "vitest";
import { createApp, defineTask } from "../../../src/index.ts";
import { startPostgres } from "../../support/postgres-server.ts";
import { begin } from "./support.ts";

let server: Awaited<ReturnType<typeof startPostgres>>;
beforeAll(async () => {
  server = await startPostgres();
});
afterAll(() => server?.[Symbol.asyncDispose]());

test("PostgreSQL: a workflow runs exactly if its transaction commits", async () => {
  const ship = defineTask({
    name: "ship",
    run: async (order: number, ctx) => `${await ctx.step("label", () => `label ${order}`)} sent`,
  });
  await using app = await createApp({ store: server.url, tasks: [ship], logger: false });
  await app.createWorker().start();
  await using kept = await begin(server.url);
  await using undone = await begin(server.url);
  const [first, second] = [await ship.delay(1, { tx: kept }), await ship.delay(2, { tx: undone })];
  const results = Promise.allSettled([first.result(), second.result()]);
  expect(await (await ship.delay(3)).result()).toBe("label 3 sent");
  expect(await app.tasks.get(first.id)).toBeUndefined();
  await kept.query("COMMIT");
  await undone.query("ROLLBACK");
  expect(await results).toMatchObject([
    { value: "label 1 sent" },
    { reason: { code: "TASK_NOT_FOUND", message: expect.stringContaining("rolled back") } },
  ]);
});

test("PostgreSQL: a transactional step commits once, and a failed try leaves no row", async () => {
  const pool = new pg.Pool({ connectionString: server.url });
  await using _pool = { [Symbol.asyncDispose]: () => pool.end() };
  await pool.query("create table orders (try int)");
  let tries = 0;
  const order = defineTask({
    name: "order",
    retry: { attempts: 3, delay: 1 },
    async run(_: undefined, ctx) {
      const placed = await ctx.transaction("place", pool, async (tx) => {
        tries += 1;
        await tx.query("insert into orders values ($1)", [tries]);
        if (tries === 1) throw new Error("The first try fails.");
        return tries;
      });
      await ctx.sleep("until the replay", 1);
      return placed;
    },
  });
  await using app = await createApp({ store: server.url, tasks: [order], logger: false });
  await app.createWorker({ awake: 0 }).start();
  const handle = await order.delay(undefined);
  expect(await handle.result()).toBe(2);
  expect((await pool.query("select try from orders")).rows).toEqual([{ try: 2 }]);
  const { rows } = await pool.query("select state from etask.tasks where id = $1", [handle.id]);
  expect(rows).toEqual([{ state: "succeeded" }]);
});
