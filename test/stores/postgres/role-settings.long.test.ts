/** The settings of the role and of `pg` change no outcome. */
import pg from "pg";
import { describe, expect, onTestFinished, test } from "vitest";
import { createApp, defineTask, openStore } from "../../../src/index.ts";
import { keyAbsent, put } from "../../../src/store/part.ts";
import { openDriverAt } from "../../support/postgres-harness.ts";
import { backends, HOSTILE_ROLE, loseReplica, requireReplica } from "./server-states.ts";
import { SETUPS } from "./setups.ts";
import { connect, putText } from "./support.ts";

const PART = { guards: [keyAbsent("a")], writes: [put("a", Buffer.from("1"))], witness: "a" };
const WAITS = "wait_event = 'SyncRep' and query like '%.commit(%'";

describe.each(SETUPS)("$name", (setup) => {
  test("a commit waits for the replica beyond the role's timeouts", async () => {
    await using db = await setup.start();
    await db.server.sql(HOSTILE_ROLE);
    if (setup.version === 18) await db.server.sql("alter role shop set transaction_timeout = '3s'");
    await using store = await openStore(db.url);
    await loseReplica(db.server);
    let isConfirmed = false;
    const written = store.commit([PART]).finally(() => {
      isConfirmed = true;
    });
    const waitsLong = `${WAITS} and query_start < now() - interval '4s'`;
    await expect.poll(() => backends(db.server, waitsLong)).toHaveLength(1);
    expect([isConfirmed, await store.get("a")]).toEqual([false, undefined]);
    await requireReplica(db.server, "");
    expect(await written).toMatchObject([{ applied: true }]);
  });

  test("a wait that an administrator ends confirms nothing, nor does resending", async () => {
    await using db = await setup.start();
    await db.server.sql(HOSTILE_ROLE);
    await using store = await openDriverAt(db.url);
    await loseReplica(db.server);
    // Only the first one writes. The others find its key.
    for (const end of ["pg_cancel_backend", "pg_terminate_backend", "pg_cancel_backend"]) {
      const outcome = store.commit([PART]).catch((error) => error);
      await expect.poll(() => backends(db.server, WAITS, `${end}(pid)`)).toHaveLength(1);
      expect(await outcome).toMatchObject({ code: "STORE_UNAVAILABLE", applied: "unknown" });
      await expect.poll(() => backends(db.server, WAITS)).toEqual([]);
    }
    await requireReplica(db.server, "");
    expect(await store.commit([PART])).toMatchObject([{ applied: false }]);
  });

  test("tasks run under any defaults, and the application keeps its own", async () => {
    await using db = await setup.start({}, { default_pool_size: 1 });
    await db.server.sql(HOSTILE_ROLE);
    const job = defineTask({ name: "job", run: (n: number) => n });
    await using app = await createApp({ store: db.url, tasks: [job], logger: false });
    await app.createWorker().start();
    const inputs = Array.from({ length: 100 }, (_, n) => n);
    const results = inputs.map(async (n) => (await job.delay(n)).result());
    expect(await Promise.all(results)).toEqual(inputs);
    await using own = await connect(db.url);
    const { rows } = await own.query(`select current_setting(name) as is from unnest(array[
      'statement_timeout', 'synchronous_commit', 'transaction_isolation', 'lock_timeout']) name`);
    expect(rows.map((row) => row.is)).toEqual(["1s", "local", "serializable", "0"]);
  });

  test("pg.defaults change nothing, and an answer of another shape is an error", async () => {
    await using db = await setup.start();
    const before = { ...pg.defaults };
    const restore = () => void Object.assign(pg.defaults, before);
    onTestFinished(restore);
    Object.assign(pg.defaults, { binary: true, query_timeout: 1, statement_timeout: 1 });
    await using store = await openDriverAt(db.url);
    const revision = await putText(store, "a");
    expect(await store.commit([PART])).toMatchObject([{ applied: false, revision }]);
    restore();
    const change = `drop function etask.lease;
      create function etask.lease(bigint, int) returns text language sql as $$ select 'yes' $$`;
    await db.server.sql(change, "shop");
    await expect(store.keepAlive("1")).rejects.toThrow("column 1 is not of type boolean");
  });
});
