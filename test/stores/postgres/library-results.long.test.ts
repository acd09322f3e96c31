/** What the database libraries really return, as results of steps and of tasks. */
import { beforeAll, expect, onTestFinished, test } from "vitest";
import { createApp, defineTask } from "../../../src/index.ts";
import { HANG_MS } from "../../support/hang.ts";
import { ensureLibraries, importLibrary } from "./packages/import-library.ts";
import { type Database, SETUPS, type Setup } from "./setups.ts";

let database: Database;

beforeAll(async () => {
  await ensureLibraries();
  database = await (SETUPS[0] as Setup).start();
  await database.server.sql("create table orders (id int primary key)", "shop");
  await database.server.sql("grant all on orders to shop", "shop");
  return () => database[Symbol.asyncDispose]();
}, 2 * HANG_MS);

/** A call of a library, and a part of the plain value that must arrive. */
type Query = readonly [call: () => unknown, arrives: object];

async function openPool() {
  const { default: pg } = await importLibrary("pg");
  const pool = new pg.Pool({ connectionString: database.url });
  onTestFinished(() => pool.end());
  return pool;
}

async function queriesOfPostgresJs(version: string): Promise<Query[]> {
  const sql = (await importLibrary(version)).default(database.url);
  onTestFinished(() => sql.end());
  return [[() => sql`insert into orders values (1) returning id`, [{ id: 1 }]]];
}

const LIBRARIES: Readonly<Record<string, () => Promise<Query[]>>> = {
  async pg() {
    const pool = await openPool();
    const odd = `select interval '1 day' as day, interval '0' as none, 'NaN'::float8 as nan,
      timestamptz 'epoch' as at`;
    const row = { day: { days: 1 }, none: {}, nan: Number.NaN, at: "1970-01-01T00:00:00.000Z" };
    return [
      [() => pool.query("insert into orders values (1)"), { command: "INSERT", rowCount: 1 }],
      [() => pool.query(odd), { rows: [row] }],
      [() => pool.query("select 1 as a; select 2 as b"), [{ rowCount: 1 }, { rows: [{ b: 2 }] }]],
    ];
  },
  "postgres.js": () => queriesOfPostgresJs("postgres"),
  "postgres.js 3": () => queriesOfPostgresJs("postgres3"),
  async Drizzle() {
    const { drizzle } = await importLibrary("drizzle-orm/node-postgres");
    const { pgTable, integer } = await importLibrary("drizzle-orm/pg-core");
    const [db, orders] = [drizzle(await openPool()), pgTable("orders", { id: integer() })];
    return [
      [() => db.insert(orders).values({ id: 1 }), { rowCount: 1 }],
      [() => db.execute("select id from orders"), { rows: [{ id: 1 }] }],
    ];
  },
  async Kysely() {
    const { Kysely, PostgresDialect, sql } = await importLibrary("kysely");
    const db = new Kysely({ dialect: new PostgresDialect({ pool: await openPool() }) });
    const insert = db.insertInto("orders").values({ id: 1 });
    return [
      [() => insert.execute(), [{ numInsertedOrUpdatedRows: "1" }]],
      [() => sql`update orders set id = 2`.execute(db), { numAffectedRows: "1" }],
      [() => db.deleteFrom("orders").executeTakeFirst(), { numDeletedRows: "1" }],
    ];
  },
  async Knex() {
    const db = (await importLibrary("knex")).default({ client: "pg", connection: database.url });
    onTestFinished(() => db.destroy());
    return [
      [() => db("orders").insert({ id: 1 }), { rowCount: 1 }],
      [() => db.raw("select id from orders"), { rows: [{ id: 1 }] }],
    ];
  },
  async Prisma() {
    const { PrismaClient } = await importLibrary("@prisma/client");
    const { PrismaPg } = await importLibrary("@prisma/adapter-pg");
    const db = new PrismaClient({ adapter: new PrismaPg({ connectionString: database.url }) });
    onTestFinished(() => db.$disconnect());
    const save = { needs: { id: true }, compute: () => () => {} };
    const extended = db.$extends({ result: { orders: { save } } });
    const sums = [{ count: "1", sum: "1.5" }];
    return [
      [() => db.orders.create({ data: { id: 1 } }), { id: 1 }],
      [() => extended.orders.findFirst(), { id: 1 }],
      [() => db.$queryRaw`select count(*), sum(id * 1.5) from orders`, sums],
    ];
  },
  async Sequelize() {
    const { Sequelize } = await importLibrary("sequelize");
    const db = new Sequelize(database.url, { logging: false });
    onTestFinished(() => db.close());
    const orders = db.define("orders", {}, { timestamps: false });
    return [
      [() => orders.create({ id: 1 }), { id: 1 }],
      [() => db.query("update orders set id = 2"), [[], { rowCount: 1 }]],
    ];
  },
  async TypeORM() {
    const { DataSource, EntitySchema } = await importLibrary("typeorm");
    class Order {}
    const columns = { id: { type: "int", primary: true } };
    const entity = new EntitySchema({ name: "Order", target: Order, tableName: "orders", columns });
    const db = new DataSource({ type: "postgres", url: database.url, entities: [entity] });
    const orders = (await db.initialize()).getRepository(Order);
    onTestFinished(() => db.destroy());
    return [
      [() => orders.save(orders.create({ id: 1 })), { id: 1 }],
      [() => orders.insert({ id: 2 }), { identifiers: [{ id: 2 }] }],
      [() => orders.delete({ id: 2 }), { affected: 1 }],
    ];
  },
  async MikroORM() {
    const { MikroORM, EntitySchema } = await importLibrary("@mikro-orm/postgresql");
    const properties = { id: { type: "number", primary: true } };
    const orders = new EntitySchema({ name: "orders", properties });
    const orm = await MikroORM.init({ clientUrl: database.url, entities: [orders] });
    onTestFinished(() => orm.close());
    const insert = orm.em.fork().createQueryBuilder(orders).insert({ id: 1 });
    return [
      [() => insert.execute("run"), { affectedRows: 1 }],
      [() => orm.em.fork().findOne(orders, 1), { id: 1 }],
    ];
  },
};

test.each(Object.entries(LIBRARIES))(
  "results of %s are the same plain values in the first run and in a replay",
  async (_, connect) => {
    await database.server.sql("truncate orders", "shop");
    const queries = await connect();
    const runs: unknown[][] = [];
    const flow = defineTask({
      name: "flow",
      retry: { attempts: 2, backoff: "immediate" },
      async run(_input: unknown, ctx) {
        const results: unknown[] = [];
        for (const [at, [call]] of queries.entries()) results.push(await ctx.step(`q${at}`, call));
        runs.push(results);
        if (ctx.attempt === 1) throw new Error("Replay it.");
        return results;
      },
    });
    await using app = await createApp({ store: "memory:", tasks: [flow], logger: false });
    await app.createWorker().start();
    const result = await (await flow.delay(undefined)).result();
    expect(result).toMatchObject(queries.map(([, arrives]) => arrives));
    expect(runs).toStrictEqual([result, result]);
  },
);

test("a task and a transactional step return the result of a query", async () => {
  await database.server.sql("truncate orders", "shop");
  const pool = await openPool();
  const read = defineTask({ name: "read", run: () => pool.query("select id from orders") });
  const flow = defineTask({
    name: "flow",
    async run(_input: unknown, ctx) {
      const insert = (tx: typeof pool) => tx.query("insert into orders values (1)");
      return [await ctx.transaction("save", pool, insert), await ctx.run(read)];
    },
  });
  await using app = await createApp({ store: "memory:", tasks: [flow, read], logger: false });
  await app.createWorker().start();
  const result = await (await flow.delay(undefined)).result();
  expect(result).toMatchObject([{ rowCount: 1 }, { rows: [{ id: 1 }] }]);
});
