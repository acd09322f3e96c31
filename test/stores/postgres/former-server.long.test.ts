/** A move without loss, after which the former server stays up, read-only. */
import pg from "pg";
import { expect, onTestFinished, test } from "vitest";
import { createApp, defineTask, openStore } from "../../../src/index.ts";
import { HANG_MS } from "../../support/hang.ts";
import { startPostgres } from "../../support/postgres-server.ts";
import { proxyFor } from "./server-states.ts";

const WAIT = { timeout: HANG_MS };

test("no connection stays in use on a former server", async () => {
  await using former = await startPostgres();
  await using proxy = await proxyFor(former.url);
  const db = new pg.Pool({ connectionString: proxy.url, idleTimeoutMillis: 0 });
  onTestFinished(() => db.end());
  const book = defineTask({
    name: "book",
    run: (_: undefined, ctx) => ctx.transaction("book", db, (_tx, { attempt }) => attempt),
  });
  await using app = await createApp({ store: proxy.url, tasks: [book], logger: false });
  await app.createWorker({ leaseTtl: "5m" }).start();
  await (await book.delay(undefined)).result();
  await Promise.all([1, 2, 3].map(() => db.query("select")));
  // It never writes, so the former server refuses nothing of it.
  await using store = await openStore(`${proxy.url}?application_name=reader`);
  await using reader = await createApp({ store, logger: false });
  const later = await book.delay(undefined, { in: "1h" });
  const seen = reader.tasks.handle(later.id).settle(WAIT);

  await former.sql("alter system set default_transaction_read_only = on");
  await former.sql("select pg_reload_conf()");
  await using next = await former.copy();
  await next.start({ default_transaction_read_only: "off" });
  proxy.target = { host: "127.0.0.1", port: next.port };

  expect(await (await book.delay(undefined)).result(WAIT)).toBe(1);
  await later.cancel();
  expect(await seen).toMatchObject({ state: "cancelled" });
  const others = `select query from pg_stat_activity
    where backend_type = 'client backend' and pid <> pg_backend_pid()`;
  // The connection for the lease is not used until the next renewal, which replaces it.
  await expect.poll(() => former.sql(`${others} and query not like '%.lease(%'`), WAIT).toEqual([]);
  await expect.poll(() => next.sql(`${others} and query ilike 'listen%'`), WAIT).not.toEqual([]);
});
