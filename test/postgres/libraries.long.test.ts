/** `tx` with the real code of each library that the manual names. */
import { beforeAll, describe, expect, test } from "vitest";
import { createApp, defineTask } from "../../src/index.ts";
import { newStoreIn, postgresForFile } from "../support/postgres-harness.ts";
import { ensureLibraries, importLibrary } from "./packages/import-library.ts";

const server = postgresForFile();

beforeAll(async () => {
  await ensureLibraries();
  await server().sql("create table orders (id int primary key)");
  await server().sql("create database elsewhere");
}, 600_000);

/** A library that is connected to a database. */
interface Connected {
  /** Its object for statements outside of a transaction. */
  readonly db: object;
  /** Commits, unless `act` throws. */
  transaction(act: (tx: never) => Promise<void>): Promise<unknown>;
  insert(tx: never, id: number): Promise<unknown>;
  close(): Promise<unknown>;
}

async function poolAt(connectionString: string) {
  return new (await importLibrary("pg")).default.Pool({ connectionString });
}

const LIBRARIES: Readonly<Record<string, (url: string) => Promise<Connected>>> = {
  async pg(url) {
    const db = await poolAt(url);
    const transaction: Connected["transaction"] = async (act) => {
      const tx = await db.connect();
      await tx.query("BEGIN");
      try {
        await act(tx as never);
        await tx.query("COMMIT");
      } catch (error) {
        await tx.query("ROLLBACK");
        throw error;
      } finally {
        tx.release();
      }
    };
    const insert = (tx: typeof db, id: number) => tx.query("insert into orders values ($1)", [id]);
    return { db, transaction, insert, close: () => db.end() };
  },
  async Drizzle(url) {
    const { drizzle } = await importLibrary("drizzle-orm/node-postgres");
    const { pgTable, integer } = await importLibrary("drizzle-orm/pg-core");
    const [pool, orders] = [await poolAt(url), pgTable("orders", { id: integer() })];
    const db = drizzle(pool);
    const insert = (tx: typeof db, id: number) => tx.insert(orders).values({ id });
    return { db, transaction: (act) => db.transaction(act), insert, close: () => pool.end() };
  },
  async Kysely(url) {
    const { Kysely, PostgresDialect, CamelCasePlugin } = await importLibrary("kysely");
    const dialect = new PostgresDialect({ pool: await poolAt(url) });
    const db = new Kysely({ dialect, plugins: [new CamelCasePlugin()] });
    const insert = (tx: typeof db, id: number) => tx.insertInto("orders").values({ id }).execute();
    const transaction: Connected["transaction"] = (act) => db.transaction().execute(act);
    return { db, transaction, insert, close: () => db.destroy() };
  },
  async Knex(connection) {
    const db = (await importLibrary("knex")).default({ client: "pg", connection });
    const insert = (tx: typeof db, id: number) => tx("orders").insert({ id });
    return { db, transaction: (act) => db.transaction(act), insert, close: () => db.destroy() };
  },
  async Prisma(connectionString) {
    const { PrismaClient } = await importLibrary("@prisma/client");
    const { PrismaPg } = await importLibrary("@prisma/adapter-pg");
    const db = new PrismaClient({ adapter: new PrismaPg({ connectionString }) });
    const insert = (tx: typeof db, id: number) => tx.orders.create({ data: { id } });
    const transaction: Connected["transaction"] = (act) =>
      db.$transaction(act, { timeout: 60_000 });
    return { db, transaction, insert, close: () => db.$disconnect() };
  },
};

describe.each(Object.entries(LIBRARIES))("tx of %s", (_name, connect) => {
  const ship = defineTask({ name: "ship", run: (order: { id: number; note: string }) => order });

  async function open(database = "postgres") {
    const app = await createApp({ store: newStoreIn(server().url), tasks: [ship], logger: false });
    const library = await connect(server().url.replace(/postgres$/, database));
    const close = () => Promise.all([app.close(), library.close()]).then(() => {});
    return { app, ...library, [Symbol.asyncDispose]: close };
  }

  test("the task exists exactly if the row does", async () => {
    await server().sql("truncate orders");
    await using shop = await open();
    await shop.app.createWorker().start();
    const results: Promise<unknown>[] = [];
    const note = "it's ? $1 :name \\";
    const order = (id: number, commits: boolean) =>
      shop.transaction(async (tx) => {
        await shop.insert(tx, id);
        const handle = await ship.delay({ id, note }, { tx });
        results.push(handle.result().catch(({ code }) => code));
        if (!commits) throw new Error("out of stock");
      });
    await order(1, true);
    await expect(order(2, false)).rejects.toThrow("out of stock");
    expect(await Promise.all(results)).toEqual([{ id: 1, note }, "TASK_NOT_FOUND"]);
    expect(await server().sql("select id from orders")).toEqual([{ id: 1 }]);
    expect((await shop.app.tasks.list()).items).toHaveLength(1);
  });

  test("the library itself is no transaction, nor is one that has ended", async () => {
    await using shop = await open();
    const enqueue = (tx: object) => ship.delay({ id: 1, note: "" }, { tx });
    await expect(enqueue(shop.db)).rejects.toThrow("tx must be an open transaction");
    let ended = {};
    await shop.transaction(async (tx) => {
      ended = tx;
    });
    await expect(enqueue(ended)).rejects.toThrow(/transaction/i);
    expect((await shop.app.tasks.list()).items).toEqual([]);
  });

  test("a transaction of another database is refused", async () => {
    await using shop = await open("elsewhere");
    const elsewhere = shop.transaction(async (tx) => {
      await ship.delay({ id: 1, note: "" }, { tx });
    });
    await expect(elsewhere).rejects.toThrow("tx is a transaction of another database");
  });
});
