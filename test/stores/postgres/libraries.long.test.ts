/** `tx` with the real code of each library that the manual names. */
import { beforeAll, describe, expect, test } from "vitest";
import { type BaseTask, createApp, defineTask } from "../../../src/index.ts";
import { hasSqlState } from "../../../src/store/postgres/failure.ts";
import { transactionOf } from "../../../src/store/postgres/transaction.ts";
import { runnerOf } from "../../../src/worker/steps/transaction/runner.ts";
import { extent } from "../../support/extent.ts";
import { HANG_MS } from "../../support/hang.ts";
import { newStoreIn } from "../../support/postgres-harness.ts";
import { ensureLibraries, importLibrary } from "./packages/import-library.ts";
import { type Database, SETUPS } from "./setups.ts";

beforeAll(ensureLibraries, 2 * HANG_MS);

/** A library that is connected to a database. */
interface Connected {
  /** Its object for statements outside of a transaction. */
  readonly db: object;
  /** Commits, unless `act` throws. */
  transaction(act: (tx: never) => Promise<void>): Promise<unknown>;
  insert(tx: never, id: number): Promise<unknown>;
  close(): Promise<unknown>;
}

type Connect = (url: string) => Promise<Connected>;

async function poolAt(connectionString: string, config = {}) {
  return new (await importLibrary("pg")).default.Pool({ connectionString, ...config });
}

async function dataSourceAt(url: string) {
  const { DataSource } = await importLibrary("typeorm");
  return new DataSource({ type: "postgres", url }).initialize();
}

async function connectPg(url: string, config = {}): Promise<Connected> {
  const db = await poolAt(url, config);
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
}

async function connectPostgresJs(url: string, version: string): Promise<Connected> {
  const { default: postgres } = await importLibrary(version);
  const db = postgres(url, { transform: postgres.pascal, prepare: false });
  const insert = (tx: typeof db, id: number) => tx`insert into orders values (${id})`;
  return { db, transaction: (act) => db.begin(act), insert, close: () => db.end({ timeout: 0 }) };
}

async function connectDrizzleOn(url: string, version: string): Promise<Connected> {
  const { drizzle } = await importLibrary("drizzle-orm/postgres-js");
  const db = drizzle((await importLibrary(version)).default(url, { prepare: false }));
  const insert = (tx: typeof db, id: number) =>
    tx.transaction((inner: typeof db) => inner.execute(`insert into orders values (${id})`));
  const close = () => db.$client.end({ timeout: 0 });
  return { db, transaction: (act) => db.transaction(act), insert, close };
}

/** The first word of a name is what the advice in an error must mention. */
const LIBRARIES: Readonly<Record<string, Connect>> = {
  pg: connectPg,
  "pg in binary mode": (url) => connectPg(url, { binary: true }),
  "pg with text as bytes": (url) =>
    connectPg(url, { binary: true, types: { getTypeParser: () => Buffer.from } }),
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
    const dialect = new PostgresDialect({ pool: await poolAt(url, { query_timeout: HANG_MS }) });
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
      db.$transaction(act, { timeout: HANG_MS });
    return { db, transaction, insert, close: () => db.$disconnect() };
  },
  "postgres.js": (url) => connectPostgresJs(url, "postgres"),
  "postgres.js 3": (url) => connectPostgresJs(url, "postgres3"),
  "Drizzle on postgres.js": (url) => connectDrizzleOn(url, "postgres"),
  "Drizzle on postgres.js 3": (url) => connectDrizzleOn(url, "postgres3"),
  async Sequelize(url) {
    const { Sequelize } = await importLibrary("sequelize");
    const db = new Sequelize(url, { logging: false, dialectOptions: { prependSearchPath: true } });
    const orders = db.define("orders", {}, { timestamps: false });
    const insert = (transaction: object, id: number) => orders.create({ id }, { transaction });
    return { db, transaction: (act) => db.transaction(act), insert, close: () => db.close() };
  },
  async MikroORM(clientUrl) {
    const { MikroORM, EntitySchema } = await importLibrary("@mikro-orm/postgresql");
    const properties = { id: { type: "number", primary: true } };
    const orders = new EntitySchema({ name: "orders", properties });
    const orm = await MikroORM.init({ clientUrl, entities: [orders] });
    const db = orm.em.fork();
    // The row is written only when the transaction ends.
    const insert = async (tx: typeof db, id: number) => tx.persist(tx.create(orders, { id }));
    return {
      db,
      transaction: (act) => db.fork().transactional(act),
      insert,
      close: () => orm.close(),
    };
  },
  async TypeORM(url) {
    const db = await dataSourceAt(url);
    const insert = (tx: typeof db, id: number) => tx.query("insert into orders values ($1)", [id]);
    return { db, transaction: (act) => db.transaction(act), insert, close: () => db.destroy() };
  },
  async "TypeORM with a QueryRunner"(url) {
    const source = await dataSourceAt(url);
    const db = source.createQueryRunner();
    const transaction: Connected["transaction"] = (act) =>
      db.manager.transaction(() => act(db as never));
    const insert = (tx: typeof db, id: number) => tx.query("insert into orders values ($1)", [id]);
    return { db, transaction, insert, close: () => source.destroy() };
  },
  async "tx.query as an adapter"(url) {
    const pool = (await importLibrary("postgres")).default(url, { prepare: false });
    const adapt = (own: typeof pool) => ({
      query: (sql: string, values: string[]) => own.unsafe(sql, values),
    });
    const db = adapt(pool);
    const transaction: Connected["transaction"] = (act) =>
      pool.begin((own: unknown) => act(adapt(own) as never));
    const insert = (tx: typeof db, id: number) => tx.query(`insert into orders values (${id})`, []);
    return { db, transaction, insert, close: () => pool.end() };
  },
};

/** Whether its `db` can be the second argument of `ctx.transaction`. */
const isSource = (name: string) => !/QueryRunner|adapter/.test(name);

/** Ends the session at its commit, if `test.ends` says so. */
const ENDS_AT_COMMIT = `create function end_session() returns trigger language plpgsql
  as 'begin perform pg_terminate_backend(pg_backend_pid()), pg_sleep(10); return null; end';
  create constraint trigger end_session after insert on orders initially deferred for each row
  when (current_setting('test.ends', true) = 'at commit') execute function end_session()`;

function testLibrary(
  name: string,
  connect: Connect,
  database: () => Database,
  isPooled: boolean,
): void {
  const inShop = (sql: string) => database().server.sql(sql, "shop");
  const ship = defineTask({ name: "ship", run: (order: { id: number; note: string }) => order });

  async function open(at = "shop", tasks: BaseTask<number>[] = [], store?: string) {
    const app = await createApp({
      store: store ?? newStoreIn(database().url),
      tasks: [ship, ...tasks],
      logger: false,
    });
    const library = await connect(database().url.replace(/shop$/, at));
    const close = () => Promise.all([app.close(), library.close()]).then(() => {});
    return { app, ...library, [Symbol.asyncDispose]: close };
  }

  test("the task exists exactly if the row does", async () => {
    await inShop("truncate orders");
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
    expect(await inShop("select id from orders")).toEqual([{ id: 1 }]);
    expect((await shop.app.tasks.list()).items).toHaveLength(1);
  });

  test("a transactional step commits once, after a conflict and a lost answer", async () => {
    await inShop(`truncate orders; drop schema if exists etask_transactions cascade;
      create or replace function conflict() returns text language plpgsql
      as 'begin raise serialization_failure; end'`);
    const note = "it's ? $1 :name \\";
    let [calls, isLost] = [0, false];
    const place = async (tx: never, id: number) => {
      await shop.insert(tx, id);
      await ship.delay({ id, note }, { tx });
      if (++calls === 1) await transactionOf(tx).run("select conflict()", []);
      isLost = true;
      return note;
    };
    const losing = async (work: unknown) => {
      isLost = false;
      const receipt = await shop.transaction(work as never);
      if (isLost) throw new Error("connection lost");
      return receipt as never;
    };
    const flow: BaseTask<number> = defineTask({
      name: "flow",
      async run(id: number, ctx): Promise<string> {
        const db = id === 2 && isSource(name) ? (shop.db as never) : losing;
        return ctx.transaction("place", db, (tx) => place(tx as never, id));
      },
    });
    await using shop = await open("shop", [flow]);
    await shop.app.createWorker().start();
    const first = await flow.delay(1);
    expect(await first.result()).toBe(note);
    await shop.app.tasks.remove(first.id);
    await inShop(`update etask_transactions.steps set check_at = now();
      update etask_transactions.stores set sweep_at = now()`);
    const second = await flow.delay(2);
    expect(await second.result()).toBe(note);
    expect(await inShop("select id from orders order by id")).toEqual([{ id: 1 }, { id: 2 }]);
    expect((await shop.app.tasks.list({ name: "ship" })).items).toHaveLength(2);
    expect(await inShop("select task from etask_transactions.steps")).toEqual([
      { task: second.id },
    ]);
  });

  // A pooler hides the sessions, and a QueryRunner has only one.
  if (!isPooled && !/QueryRunner|^pg ./.test(name)) {
    test("an ended session costs no try", async () => {
      const run = (tx: never, sql: string) => transactionOf(tx).run(`select (${sql})::text`, []);
      const set = (tx: never, what: string, to: string) =>
        run(tx, `set_config('${what}', '${to}', true)`);
      const idleUntilEnded = async (tx: never, setting?: string) => {
        const pid = await run(tx, "pg_backend_pid()");
        if (setting) await set(tx, setting, "20ms");
        else await inShop(`select pg_terminate_backend(${pid})`);
        const sessions = () => inShop(`select from pg_stat_activity where pid = ${pid}`);
        await expect.poll(sessions, { interval: 10 }).toEqual([]);
        // The rest of the application makes the pool reconnect.
        await Promise.allSettled(
          [1, 2, 3].map(() => shop.transaction((own) => run(own, "1").then(() => {}))),
        );
      };
      const ends: ((tx: never) => Promise<unknown>)[] = [
        (tx) => idleUntilEnded(tx, "idle_in_transaction_session_timeout"),
        (tx) => run(tx, "pg_terminate_backend(pg_backend_pid())::text || pg_sleep(10)"),
        (tx) => set(tx, "test.ends", "at commit"),
        (tx) => idleUntilEnded(tx, hasTransactionTimeout ? "transaction_timeout" : undefined),
      ];
      const calls: Promise<unknown>[] = [];
      const flow: BaseTask<number> = defineTask({
        name: "flow",
        run(id: number, ctx): Promise<number> {
          const db = id % 2 && isSource(name) ? shop.db : shop.transaction;
          return ctx.transaction("place", db as never, async (tx: never, { attempt }) => {
            const call = Promise.resolve(calls.length === 2 * id && ends[id]?.(tx));
            calls.push(call.then(() => shop.insert(tx, id)));
            await calls.at(-1);
            return attempt;
          });
        },
      });
      const [{ hasTransactionTimeout }] = (await inShop(`truncate orders;
      select current_setting('transaction_timeout', true) is not null as "hasTransactionTimeout"
    `)) as [{ hasTransactionTimeout: boolean }];
      await using shop = await open("shop", [flow], "memory:");
      await shop.app.createWorker().start();
      for (const id of ends.keys())
        expect([id, await (await flow.delay(id)).result()]).toEqual([id, 1]);
      expect(calls).toHaveLength(2 * ends.length);
      // A write of a first call would have made the second one fail, or fails now.
      const settled = await Promise.allSettled(calls);
      const reasons = settled.flatMap((each) => (each.status === "rejected" ? each.reason : []));
      expect(reasons.filter((error) => hasSqlState(error, "23505"))).toEqual([]);
      expect(await inShop("select from orders")).toHaveLength(ends.length);
    });
  }

  test("a step runs under a role without grants, which it keeps", async () => {
    const run = (tx: never, sql: string) => transactionOf(tx).run(`select ${sql}::text`, []);
    const asTenant = (work: (tx: never) => Promise<void>) =>
      shop.transaction((tx) => run(tx, "set_config('role', 'tenant', true)").then(() => work(tx)));
    const flow: BaseTask<number> = defineTask({
      name: "flow",
      run: (_: number, ctx): Promise<string> =>
        ctx.transaction("place", asTenant as never, (tx: never) => run(tx, "current_user")),
    });
    await inShop("drop schema if exists etask_transactions cascade");
    await using shop = await open("shop", [flow], "memory:");
    await shop.app.createWorker().start();
    expect(await (await flow.delay(1)).result()).toBe("tenant");
  });

  test("an open transaction is no database", async () => {
    await using shop = await open("shop", [], "memory:");
    await shop.transaction(async (tx) => {
      expect(() => runnerOf(tx)).toThrow("db must be a pool of pg");
    });
  });

  test("the library itself is no transaction, nor is one that has ended", async () => {
    await using shop = await open();
    const enqueue = (tx: object) => ship.delay({ id: 1, note: "" }, { tx });
    await expect(enqueue(shop.db)).rejects.toThrow(
      new RegExp(`^tx must be an open transaction.* ${name.split(" ")[0]}`),
    );
    let ended = {};
    await shop.transaction(async (tx) => {
      ended = tx;
    });
    // Drizzle wraps the error of its driver.
    const late = enqueue(ended).catch((error) => Promise.reject(error.cause ?? error));
    await expect(late).rejects.toThrow(/transaction|already released/i);
    expect((await shop.app.tasks.list()).items).toEqual([]);
  });

  test("any number of parameters arrive as they were given", async () => {
    await using shop = await open();
    const values = [..."abcdefghi", "", "it's ? $1 :name \\ é", '{"a":[1]}'];
    const sql = `select concat_ws('|', ${values.map((_, at) => `$${at + 1}::text`)}) as answer`;
    let answer = "";
    await shop.transaction(async (tx) => {
      answer = await transactionOf(tx).run(sql, values);
    });
    expect(answer).toBe(values.join("|"));
  });

  test("a transaction of another database is refused", async () => {
    await using shop = await open("elsewhere");
    const elsewhere = shop.transaction(async (tx) => {
      await ship.delay({ id: 1, note: "" }, { tx });
    });
    await expect(elsewhere).rejects.toThrow("tx is a transaction of another database");
  });
}

test("libraries for other databases are refused, as db and as tx", async () => {
  const { drizzle } = await importLibrary("drizzle-orm/sqlite-proxy");
  const { Kysely, MysqlDialect } = await importLibrary("kysely");
  const { Sequelize } = await importLibrary("sequelize");
  const { default: knex } = await importLibrary("knex");
  for (const other of [
    drizzle(() => {}),
    new Kysely({ dialect: new MysqlDialect({ pool: {} }) }),
    new Sequelize({ dialect: "sqlite", dialectModule: {} }),
    knex({ client: "mysql2" }),
  ]) {
    expect(() => runnerOf(other)).toThrow(/^db must be of PostgreSQL; got one of (mysql|sqlite)/i);
    expect(() => transactionOf(other)).toThrow("tx must be of PostgreSQL");
  }
});

describe.each(SETUPS)("$name", (setup) => {
  let database: Database;
  beforeAll(async () => {
    database = await setup.start();
    await database.server.sql("create table orders (id int primary key)", "shop");
    await database.server.sql("grant all on orders to shop", "shop");
    await database.server.sql(ENDS_AT_COMMIT, "shop");
    await database.server.sql("create role tenant role shop");
    await database.server.sql("create database elsewhere");
    return () => database[Symbol.asyncDispose]();
  }, 2 * HANG_MS);

  test("a BEGIN of Drizzle that fails leaves no connection checked out", async () => {
    const { drizzle } = await importLibrary("drizzle-orm/node-postgres");
    const pool = await poolAt(database.url);
    const open = runnerOf(drizzle(pool));
    pool.once("acquire", (client: { end(): void }) => client.end());
    await expect(open(async () => {})).rejects.toThrow("begin");
    await expect(open(() => Promise.reject(new Error("own")))).rejects.toThrow("own");
    expect([pool.totalCount, pool.idleCount, Object.hasOwn(pool, "connect")]).toEqual([
      1,
      1,
      false,
    ]);
    await pool.end();
  });

  const supported = Object.entries(LIBRARIES);
  const newest = supported.filter(([name]) => !name.endsWith("postgres.js 3"));
  describe.each(setup.isPooled ? extent(newest, supported) : supported)(
    "tx of %s",
    (name, connect) => testLibrary(name, connect, () => database, setup.isPooled),
  );
});
