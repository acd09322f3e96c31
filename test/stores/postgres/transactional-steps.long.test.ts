/** The rules of `ctx.transaction`, with faults that come from the runner. */
import pg from "pg";
import { beforeAll, beforeEach, describe, expect, expectTypeOf, test } from "vitest";
import { freePort } from "../../../scripts/etcd.mjs";
import { systemClock } from "../../../src/base/time/clock.ts";
import {
  again,
  type BaseTask,
  createApp,
  defineTask,
  snooze,
  type TaskContext,
  type TransactionRunner,
} from "../../../src/index.ts";
import { createMemoryStorage } from "../../../src/store/memory/memory-storage.ts";
import { upgradeLayout } from "../../../src/task/processes/layout-upgrade.ts";
import { runHandler, testApp } from "../../../src/testing/index.ts";
import { STEP_ROWS_SCHEMA } from "../../../src/worker/steps/transaction/schema.ts";
import { textOf } from "../../repo/tidy/files.ts";
import { diagnose } from "../../support/diagnose.ts";
import { HANG_MS } from "../../support/hang.ts";
import { newStoreIn } from "../../support/postgres-harness.ts";
import { dropSessions } from "../../support/sessions.ts";
import { type Database, SETUPS } from "./setups.ts";
import { begin } from "./support.ts";

let database: Database;
let pool: pg.Pool;
type Hook = (tx: pg.Client) => unknown;
const LONG = { timeout: HANG_MS };

const rows = async (sql: string) => (await pool.query(sql)).rows;
const booked = async () => (await rows("select from bookings")).length;
const book = (tx: pg.ClientBase) => tx.query("insert into bookings values (1)").then(() => "seat");
const fail = (message: string) => Promise.reject(new Error(message));
const makeDue = () =>
  pool.query(`update etask_transactions.steps set check_at = now();
    update etask_transactions.stores set sweep_at = now()`);

/** A runner. `commit` replaces the COMMIT of the first transaction that has booked. */
function runner(hooks: {
  mode?: string;
  begun?: Hook;
  commit?: Hook;
}): TransactionRunner<pg.Client> {
  let { commit } = hooks;
  return async (work) => {
    await using tx = await begin(database.url, hooks.mode);
    await hooks.begun?.(tx);
    const receipt = await work<pg.Client>(tx);
    const own = commit && (await tx.query("select from bookings")).rowCount ? commit : undefined;
    if (own) commit = undefined;
    await (own ? own(tx) : tx.query("COMMIT"));
    return receipt;
  };
}

/** Holds up whoever passes it, until it is opened. */
function gate() {
  const [reached, opened] = [Promise.withResolvers<void>(), Promise.withResolvers<void>()];
  const pass = () => {
    reached.resolve();
    return opened.promise;
  };
  return { pass, reached: reached.promise, open: () => opened.resolve() };
}

async function open(run: (ctx: TaskContext, input: number) => Promise<unknown>, options = {}) {
  const flow = defineTask({ name: "flow", run: (input: number, ctx) => run(ctx, input) });
  const app = await createApp({ store: "memory:", tasks: [flow], logger: false, ...options });
  await app.createWorker({ concurrency: 20 }).start();
  const start = (id = "f", input = 0) => flow.delay(input, { id });
  const result = async (id?: string, input?: number) => (await start(id, input)).result();
  return { app, start, result, [Symbol.asyncDispose]: () => app.close() };
}

describe.each([...SETUPS.slice(0, 1), ...SETUPS.slice(-1)])("$name", (setup) => {
  beforeAll(async () => {
    database = await setup.start({ deadlock_timeout: "50ms" });
    pool = new pg.Pool({ connectionString: database.url }).on("error", () => {});
    await pool.query("create table bookings (n int)");
    await database.server.sql("create role tenant role shop");
    await database.server.sql("create database other owner shop");
    return () => pool.end().then(() => database[Symbol.asyncDispose]());
  }, 2 * HANG_MS);
  beforeEach(async () => {
    await pool.query("truncate bookings; drop schema if exists etask_transactions cascade");
  });

  test("steps that start together create the schema, and each commits once", async () => {
    await using shop = await open((ctx) =>
      ctx.transaction("book", pool, (tx) => {
        expectTypeOf(tx).toEqualTypeOf<pg.PoolClient>();
        return book(tx);
      }),
    );
    await Promise.all([..."abcdefghijkl"].map((id) => shop.result(id)));
    expect(await booked()).toBe(12);
  });

  test.each([1, 2])("a commit whose answer is lost counts, with %i tries", async (attempts) => {
    const db = runner({ commit: (tx) => tx.query("COMMIT").then(() => fail("lost")) });
    const flip = (bytes: Uint8Array) => bytes.map((byte) => byte ^ 255);
    await using shop = await open(
      (ctx) => ctx.transaction("book", db, book, { retry: { attempts } }),
      { codec: { encode: flip, decode: flip } },
    );
    expect([await shop.result(), await booked()]).toEqual(["seat", 1]);
    const [row] = await rows("select result from etask_transactions.steps");
    expect(row.result).not.toContain("seat");
  });

  test("a child that a restore has lost finds its row, unless its input differs", async () => {
    const flip = (bytes: Uint8Array) => bytes.map((byte) => byte ^ 255);
    const storage = createMemoryStorage({ clock: systemClock });
    let seat = 0;
    const child = defineTask({
      name: "child",
      run: (n: number, ctx) => ctx.transaction("book", pool, (tx) => book(tx).then(() => n)),
    });
    const flow = defineTask({ name: "flow", run: (_: undefined, ctx) => ctx.run(child, seat) });
    const other = defineTask({
      name: "other",
      run: (_: undefined, ctx) => ctx.transaction("sweeps", pool, async () => {}),
    });
    const options = { tasks: [flow, child, other], codec: { encode: flip, decode: flip } };
    const start = () => createApp({ ...options, store: storage.open(), logger: false });
    const producer = await start();
    await upgradeLayout(producer.store, { clock: systemClock });
    await flow.delay(undefined, { id: "f", queue: "flows" });
    await producer.close();
    const backup = storage.revision;
    const runRestored = async (input: number, first = async () => {}) => {
      storage.restore(backup, storage.revision + 100);
      seat = input;
      await using app = await start();
      await app.createWorker({ queues: ["default"] }).start();
      await first();
      await app.createWorker({ queues: ["flows"] }).start();
      return [await app.tasks.handle("f").result(), await booked()];
    };
    const sweep = async () => {
      await makeDue();
      await (await other.delay(undefined)).result();
      expect(await rows("select from etask_transactions.steps where check_at <= now()")).toEqual(
        [],
      );
    };
    expect(await runRestored(1)).toEqual([1, 1]);
    expect(await runRestored(1)).toEqual([1, 1]);
    expect(await runRestored(2)).toEqual([2, 2]);
    expect(await runRestored(2, sweep)).toEqual([2, 2]);
    expect(await runRestored(1)).toEqual([1, 2]);
    const stored = await rows("select result from etask_transactions.steps where step = 'book'");
    for (const { result } of stored)
      expect(JSON.parse(result).work).toHaveProperty("name", "child");
  });

  test("five lost connections use no try, whatever the function makes of them", async () => {
    const attempts: number[] = [];
    await using shop = await open((ctx) =>
      ctx.transaction("book", pool, async (tx, { attempt }) => {
        attempts.push(attempt);
        await tx.query("select pg_terminate_backend(pg_backend_pid())").catch(() => {});
        throw new Error("no seat");
      }),
    );
    await expect(shop.result()).rejects.toThrow("no seat");
    expect(attempts).toEqual([1, 1, 1, 1, 1, 1]);
  });

  test("the loss of another connection uses a try", async () => {
    let calls = 0;
    await using shop = await open((ctx) =>
      ctx.transaction("book", pool, async () => {
        calls += 1;
        throw Object.assign(new Error("the bank hung up"), { code: "ECONNRESET" });
      }),
    );
    await expect(shop.result()).rejects.toThrow("the bank hung up");
    expect(calls).toBe(1);
  });

  test("a step cannot fail while its database is away", async () => {
    let refusals = 0;
    const db = runner({
      begun: () => refusals-- > 0 && fail("away"),
      commit: async (tx) => {
        await tx.query("COMMIT");
        refusals = 3;
        await fail("lost");
      },
    });
    await using shop = await open((ctx) => ctx.transaction("book", db, book));
    expect([await shop.result(), await booked()]).toEqual(["seat", 1]);
  });

  test("a failure leaves a tombstone, which a manual retry replaces", async () => {
    const db = runner({ commit: () => fail("refused") });
    await using shop = await open((ctx) => ctx.transaction("book", db, book));
    await expect(shop.result()).rejects.toThrow("refused");
    expect(await rows("select state from etask_transactions.steps")).toEqual([{ state: "closed" }]);
    await shop.app.tasks.retry("f");
    expect([await shop.result(), await booked()]).toEqual(["seat", 1]);
  });

  test("a commit after the timeout is the step's result", async () => {
    const late = gate();
    let signal: AbortSignal | undefined;
    let checks = 0;
    const db = runner({
      // The first tombstone runs into the lock.
      begun: () => signal?.aborted && ++checks === 2 && late.open(),
      commit: (tx) => late.pass().then(() => tx.query("COMMIT")),
    });
    const flow = defineTask({
      name: "flow",
      run: (_: undefined, ctx) =>
        ctx.transaction(
          "book",
          db,
          (tx, step) => {
            signal = step.signal;
            return book(tx);
          },
          { timeout: { hard: "1s" } },
        ),
    });
    await using t = await testApp({ tasks: [flow], logger: false });
    const task = await flow.delay(undefined);
    await t.clock.advance(0);
    await late.reached;
    await t.clock.advance(1_000);
    await expect
      .poll(async () => {
        await t.clock.advance(100);
        return checks;
      }, LONG)
      .toBeGreaterThan(1);
    expect([await t.until(task.result()), await booked()]).toEqual(["seat", 1]);
  });

  test.each([
    ["cancel", "COMMIT", ["seat"]],
    ["cancel", "ROLLBACK", []],
    ["race", "COMMIT", ["seat"]],
    ["race", "ROLLBACK", []],
  ])("after a %s and an unanswered %s, the undo gets %j", async (how, end, expected) => {
    const late = gate();
    const undone: string[] = [];
    const db = runner({
      commit: (tx) =>
        late
          .pass()
          .then(() => tx.query(end))
          .then(() => fail("lost")),
    });
    const step = (ctx: TaskContext) =>
      ctx.transaction(
        "book",
        db,
        (tx, { signal }) => {
          signal.addEventListener("abort", late.open);
          return book(tx);
        },
        { undo: (seat) => undone.push(seat) },
      );
    await using shop = await open((ctx) =>
      how === "cancel"
        ? step(ctx)
        : ctx.race({ a: () => step(ctx), b: () => ctx.step("b", () => late.reached) }),
    );
    const task = await shop.start();
    await late.reached;
    if (how === "cancel") await task.cancel();
    await task.result().catch(() => {});
    expect(undone).toEqual(expected);
    const state = end === "COMMIT" ? "done" : "closed";
    expect(await rows("select state from etask_transactions.steps")).toEqual([{ state }]);
  });

  test.each(["READ COMMITTED", "REPEATABLE READ", "SERIALIZABLE"])(
    "%s: conflicts and deadlocks use no try",
    async (level) => {
      const db = runner({ mode: `ISOLATION LEVEL ${level}` });
      const both = Promise.withResolvers<void>();
      let calls = 0;
      await pool.query("insert into bookings values (0), (1)");
      await using shop = await open((ctx, own) =>
        ctx.transaction("add", db, async (tx, { attempt }) => {
          await tx.query("update bookings set n = n + 2 where n % 2 = $1", [own]);
          if (++calls === 2) both.resolve();
          await both.promise;
          await tx.query("update bookings set n = n + 2 where n % 2 <> $1", [own]);
          return attempt;
        }),
      );
      expect(await Promise.all([shop.result("a", 0), shop.result("b", 1)])).toEqual([1, 1]);
      expect(calls).toBeGreaterThan(2);
      expect(await rows("select n from bookings order by n")).toEqual([{ n: 4 }, { n: 5 }]);
    },
  );

  test.each(["READ COMMITTED", "REPEATABLE READ"])(
    "%s: the database stops an attempt that wakes after its row was removed",
    async (level) => {
      const frozen = gate();
      const woken = Promise.withResolvers<unknown>();
      const slow = runner({
        mode: `ISOLATION LEVEL ${level}`,
        begun: (tx) => tx.query("select 1").then(frozen.pass),
      });
      const noted: typeof slow = (work) => {
        const ended = slow(work);
        ended.then(woken.resolve, woken.resolve);
        return ended;
      };
      await using shop = await open((ctx) =>
        ctx.id === "f" && ctx.attempt === 1
          ? ctx.transaction("book", noted, book)
          : ctx.transaction("book", pool, book),
      );
      await shop.result("before");
      const task = await shop.start();
      await frozen.reached;
      await dropSessions({ store: shop.app.store as never });
      await shop.app.createWorker().start();
      await task.result();
      await shop.app.tasks.remove("f");
      await makeDue();
      await shop.result("after");
      const left = await rows("select task from etask_transactions.steps order by 1");
      frozen.open();
      expect(left).toEqual([{ task: "after" }, { task: "before" }]);
      expect(String(await woken.promise)).toMatch(/etask rolls this|could not serialize/);
      expect(await booked()).toBe(3);
    },
  );

  test("forgotten steps run again, and an attempt continues after their rows are removed", async () => {
    await using shop = await open(async (ctx, round) => {
      if (round === 1) await ctx.step("age", () => makeDue().then(() => {}));
      await ctx.transaction("one", pool, book);
      await ctx.transaction("two", pool, book);
      return round === 0 ? again(1) : "done";
    });
    expect([await shop.result(), await booked()]).toEqual(["done", 4]);
    const left = await rows("select step from etask_transactions.steps order by 1");
    expect(left).toEqual([{ step: "_2_one" }, { step: "_2_two" }]);
  });

  test("a retry from a step, or with another input, commits again", async () => {
    await using shop = await open((ctx) =>
      ctx.transaction("book", pool, book).then(() => fail("no")),
    );
    await expect(shop.result()).rejects.toThrow("no");
    for (const [options, count] of [
      [{}, 1],
      [{ from: "book" }, 2],
      [{ input: 1 }, 3],
    ] as const) {
      await shop.app.tasks.retry("f", { ...options, force: true });
      await expect(shop.result()).rejects.toThrow("no");
      expect(await booked()).toBe(count);
    }
  });

  test("a reused id and another testApp have their own rows, and remove no others", async () => {
    const flow = defineTask({
      name: "flow",
      run: (_: number, ctx) => ctx.transaction("book", pool, book),
    });
    for (const apps of [1, 2]) {
      await using t = await testApp({ tasks: [flow] });
      await t.run(flow, 0, { id: "f" });
      await t.app.tasks.remove("f");
      await makeDue();
      await t.run(flow, 0, { id: "f" });
      expect(await booked()).toBe(2 * apps);
      expect(await rows("select from etask_transactions.steps")).toHaveLength(apps);
    }
  });

  test("each runHandler commits for itself", async () => {
    const run = (_: number, ctx: TaskContext) => ctx.transaction("book", pool, book);
    const flow = defineTask({ name: "flow", run });
    await runHandler(flow, 0);
    await runHandler(flow, 0);
    expect(await booked()).toBe(2);
  });

  test("a snooze rolls back", async () => {
    let calls = 0;
    await using shop = await open((ctx) =>
      ctx.transaction("book", pool, (tx) => book(tx).then(() => (calls++ ? "\0'$1" : snooze(1)))),
    );
    expect([await shop.result(), await booked()]).toEqual(["\0'$1", 1]);
  });

  type Work = (tx: unknown) => Promise<unknown>;
  const commitsAnyway = (work: Work) => runner({})((tx) => work(tx).catch(() => {}) as never);
  const refusing = () => {
    const db = runner({ commit: () => fail("refused") });
    return (work: never) => db(work).then(undefined, () => {});
  };
  test.each<[string, () => unknown, Hook]>([
    ["db must be a pool of pg", () => ({}), () => {}],
    ["has opened no transaction", () => (work: Work) => work(pool), () => {}],
    ["without awaiting work", () => async () => {}, () => {}],
    ["sold out", () => commitsAnyway, () => fail("sold out")],
    ["has not committed", refusing, () => {}],
    ["has caught an SQL error", () => pool, (tx) => tx.query("select 1/0").catch(() => {})],
    ["the step has ended it", () => pool, (tx) => tx.query("ROLLBACK").then(() => {})],
  ])("misuse commits nothing: %s", async (message, create, after) => {
    const db = create() as TransactionRunner<pg.Client>;
    await using shop = await open((ctx) =>
      ctx.transaction("book", db, (tx) => book(tx).then(() => after(tx))),
    );
    await expect(shop.result()).rejects.toThrow(message);
    expect(await booked()).toBe(0);
  });

  test("a runner that calls work after it has returned runs nothing", async () => {
    let late: Work | undefined;
    const db = async (work: Work) => {
      late ??= work;
    };
    await using shop = await open((ctx) => ctx.transaction("book", db as never, book));
    await expect(shop.result()).rejects.toThrow("without awaiting work");
    await shop.app.close();
    await using tx = await begin(database.url);
    expect(await late?.(tx)).toBeUndefined();
  });

  test.each([
    ["before the work", "set local role tenant", "select"],
    ["within the work", "select", "set local role tenant"],
    ["for the session", "set role tenant", "select"],
  ])("a tenant's role, set %s, needs no grant and reaches no row", async (_, before, within) => {
    const seen: unknown[] = [];
    const db: TransactionRunner<pg.Client> = async (work) => {
      await using tx = await begin(database.directUrl);
      await tx.query(before);
      const receipt = await work<pg.Client>(tx);
      if (isCalled) seen.push((await tx.query("select current_user")).rows[0].current_user);
      isCalled = false;
      await tx.query("COMMIT");
      return receipt;
    };
    let isCalled = false;
    await using shop = await open((ctx, fails) =>
      ctx.transaction("book", db, async (tx) => {
        await tx.query(within);
        if (fails) await tx.query("select from etask_transactions.steps");
        isCalled = true;
      }),
    );
    await shop.result("a");
    await makeDue();
    await shop.app.tasks.remove("a");
    await shop.result("b");
    await expect(shop.result("c", 1)).rejects.toThrow("permission denied for schema");
    expect(seen).toEqual(["tenant", "tenant"]);
    expect(await rows("select task, state from etask_transactions.steps order by 1")).toEqual([
      { task: "b", state: "done" },
      { task: "c", state: "closed" },
    ]);
  });

  test("a lasting refusal is in the log, in a finding and in why, and costs no try", async () => {
    let refusal = "select";
    const lines: string[] = [];
    const logger = { info() {}, warn() {}, error: (...line: unknown[]) => lines.push(`${line}`) };
    const db = runner({ begun: (tx) => tx.query(refusal) });
    await using shop = await open((ctx) => ctx.transaction("book", db, book), { logger });
    await shop.result("before");
    refusal = "set transaction read only";
    const [task] = await Promise.all([shop.start(), shop.start("g"), shop.start("h")]);
    const said = /cannot use its database.*read-only transaction/;
    await expect
      .poll(async () => JSON.stringify(await shop.app.tasks.why("f")), LONG)
      .toMatch(said);
    await expect
      .poll(async () => JSON.stringify(await diagnose(shop.app.store, systemClock)), LONG)
      .toMatch(said);
    expect(lines).toEqual([expect.stringMatching(said)]);
    refusal = "select";
    expect(await task.result()).toBe("seat");
    const left = await rows("select state from etask_transactions.steps where task = 'f'");
    expect(left).toEqual([{ state: "done" }]);
  });

  const at = (url: string) => new pg.Pool({ connectionString: url });
  const FULL = `create function etask_transactions.full() returns trigger language plpgsql
    as 'begin raise disk_full; end'; create trigger is_full before insert
    on etask_transactions.steps execute function etask_transactions.full()`;
  const FORCED = `alter table etask_transactions.steps enable row level security,
    force row level security`;
  test("a wrong password, a missing database, a full disk and forced policies are named", async () => {
    const { directUrl } = database;
    const wrong = [at(directUrl.replace(/:\w+@/, ":no@")), at(`${directUrl}s`)];
    await using shop = await open((ctx, n) => ctx.transaction("book", wrong[n] ?? pool, book));
    const says = (id: string, reason: string) =>
      expect
        .poll(async () => JSON.stringify(await shop.app.tasks.why(id)), LONG)
        .toMatch(new RegExp(`cannot use its database.*${reason}`));
    await shop.result("before", 2);
    await pool.query(FORCED);
    await Promise.all(["a", "b", "c"].map((id, n) => shop.start(id, n)));
    await says("a", "password authentication failed");
    await says("b", "does not exist");
    await says("c", "row-level security");
    await pool.query(FULL);
    await says("c", "disk_full");
  });

  test("why and a finding name a refusal while another step runs", async () => {
    const other = gate();
    const db = runner({ begun: () => fail("no entry") });
    await using shop = await open((ctx) =>
      Promise.all([ctx.transaction("book", db, book), ctx.step("other", other.pass)]),
    );
    await shop.start();
    const why = async () => JSON.stringify(await shop.app.tasks.why("f"));
    const findings = async () => JSON.stringify(await diagnose(shop.app.store, systemClock));
    try {
      for (const read of [why, findings])
        await expect.poll(read, LONG).toMatch(/cannot use its database.*no entry/);
    } finally {
      other.open();
    }
  });

  test("a login role without rights returns to the role that it starts with", async () => {
    await database.server.sql(`create role plain login noinherit password 'plain' in role shop;
      alter role plain set role = shop`);
    const own = at(database.directUrl.replace(/shop:\w+@/, "plain:plain@"));
    await using shop = await open((ctx, isTenant) =>
      ctx.transaction("book", own, async (tx) => {
        await book(tx);
        if (isTenant) await tx.query("set local role tenant");
      }),
    );
    await shop.result("a", 0);
    await shop.result("b", 1).finally(() => own.end());
    expect(await booked()).toBe(2);
  });

  test.each(["ENOTFOUND", "08P01", "53300"])(
    "%s before the function costs no try",
    async (code) => {
      let refusals = 2;
      const away = Object.assign(new Error("away"), { code });
      const db = runner({ begun: () => refusals-- > 0 && Promise.reject(away) });
      await using shop = await open((ctx) => ctx.transaction("book", db, book));
      expect(await shop.result()).toBe("seat");
    },
  );

  test("erase reaches a result that its lost worker has not recorded", async () => {
    const frozen = gate();
    const db = runner({ commit: (tx) => tx.query("COMMIT").then(frozen.pass) });
    await using shop = await open((ctx) => ctx.transaction("book", db, book));
    await shop.app.tasks.enqueue("flow", 0, { id: "f", tags: ["one"] });
    await frozen.reached;
    await shop.app.tasks.cancel("f");
    await dropSessions({ store: shop.app.store as never });
    await shop.app.createWorker().start();
    const { complete, sql = [] } = await shop.app.erase({ tag: "one" }).finally(frozen.open);
    for (const statement of sql) await pool.query(statement);
    const left = await rows("select result from etask_transactions.steps");
    expect([complete, left]).toEqual([true, [{ result: "erased" }]]);
  });

  test("a schema that lacks its function is not waited for in silence", async () => {
    await using shop = await open((ctx) => ctx.transaction("book", pool, book));
    await shop.result("before");
    await pool.query("drop function etask_transactions.put");
    await shop.start();
    const why = async () => JSON.stringify(await shop.app.tasks.why("f"));
    await expect.poll(why, LONG).toMatch(/cannot use its database.*lacks its function/);
  });

  test("a step names the missing grants, and succeeds once it has them", async () => {
    await using shop = await open((ctx) => ctx.transaction("book", pool, book));
    await shop.result("before");
    await pool.query("revoke all on etask_transactions.steps from shop");
    const task = await shop.start();
    const why = async () => JSON.stringify(await shop.app.tasks.why("f"));
    await expect.poll(why, LONG).toMatch(/GRANT USAGE.*ALL TABLES IN SCHEMA \w+ TO role/);
    await pool.query(
      `${/GRANT USAGE.*?; .*? TO role/.exec(await why())}`.replaceAll("role", "shop"),
    );
    expect(await task.result()).toBe("seat");
  });

  test("a server that is away costs no try", async () => {
    const away = new pg.Pool({ host: "127.0.0.1", port: await freePort() });
    let refusals = 3;
    const db = runner({ begun: () => refusals-- > 0 && away.connect() });
    await using shop = await open((ctx) => ctx.transaction("book", db, book));
    expect([await shop.result(), await booked()]).toEqual(["seat", 1]);
  });

  test.each([
    ["the steps' database", () => newStoreIn(database.directUrl), false],
    ["another database", () => newStoreIn(database.directUrl.replace(/shop$/, "other")), true],
    ["memory", () => "memory:", true],
  ])("erase blanks results or reports the SQL, with the store in %s", async (_, store, reports) => {
    const run = (_: number, ctx: TaskContext) => ctx.transaction("book", pool, book);
    const child = defineTask({ name: "child", run });
    const flow = defineTask({ name: "flow", run: (_: number, ctx) => ctx.run(child, 0) });
    await using app = await createApp({ store: store(), tasks: [flow, child], logger: false });
    await app.createWorker().start();
    const finish = async (task: BaseTask<number>, id: string, tag: string) =>
      (await task.delay(0, { id, tags: [tag] })).result();
    await finish(flow, "a", "one");
    await finish(child, "b", "one");
    await finish(child, "b/2", "two");
    expect((await app.erase({ tag: "one", dryRun: true })).sql).toEqual([]);
    const { sql } = await app.erase({ tag: "one" });
    expect(sql?.map((statement) => statement.startsWith("UPDATE"))).toEqual([reports]);
    await finish(child, "b", "two");
    for (const statement of (reports && sql) || []) await pool.query(statement);
    const seat = '{"value":"seat"}';
    const left = await rows(
      "select task, result from etask_transactions.steps order by created_at",
    );
    expect(left.map(Object.values)).toEqual([
      ["a/child", "erased"],
      ["b", "erased"],
      ["b/2", seat],
      ["b", seat],
    ]);
  });

  test("a role that may not create the schema works after the SQL of the manual", async () => {
    const admin = (sql = "") => database.server.sql(sql, "shop");
    await admin("revoke create on database shop from shop");
    await using shop = await open((ctx) => ctx.transaction("book", pool, book));
    await expect(shop.result()).rejects.toThrow("As an administrator");
    const schema = textOf("examples/transactional-steps.sql");
    expect(schema).toContain(STEP_ROWS_SCHEMA);
    await admin(schema);
    expect(await shop.result("order-7")).toBe("seat");
    await admin("drop schema etask_transactions cascade; grant create on database shop to shop");
  });
});
