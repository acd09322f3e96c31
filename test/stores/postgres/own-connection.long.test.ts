/** `{ tx }` needs nothing but the caller's connection. */
import { describe, expect, test } from "vitest";
import { createApp, defineTask, openStore } from "../../../src/index.ts";
import { del } from "../../../src/store/part.ts";
import { prefixRange } from "../../../src/store/range.ts";
import { proxyFor, setupWarnings } from "./server-states.ts";
import { SETUPS, shopUrl } from "./setups.ts";
import { begin, putText } from "./support.ts";

const defineShip = () => defineTask({ name: "ship", limit: { running: 2 }, run: (n: number) => n });

describe.each(SETUPS)("$name", (setup) => {
  test("it works while etask gets no connection, also after a restart", async () => {
    await using db = await setup.start({}, { server_login_retry: 1 });
    await using proxy = await proxyFor(db.url);
    const ship = defineShip();
    await using app = await createApp({ store: proxy.url, tasks: [ship], logger: false });
    await app.tasks.enqueue("other", 0, { id: "taken" });
    proxy.mode = "blackhole";
    for (const created of [true, false]) {
      await using tx = await begin(db.url);
      expect(await ship.delay(1, { tx, id: "order-1" })).toMatchObject({ created });
      await ship.delayMany([2], { tx });
      await expect(ship.delay(3, { tx, id: "taken" })).rejects.toMatchObject({ code: "ID_TAKEN" });
      await tx.query("COMMIT");
      await db.server.crash();
      await db.server.start();
    }
    proxy.mode = "pass";
    proxy.reset();
    expect((await app.tasks.list({ name: "ship" })).items).toHaveLength(3);
  });

  test("serializable transactions neither conflict nor join a removed task", async () => {
    await using db = await setup.start({}, { default_pool_size: 3 });
    const ship = defineShip();
    await using app = await createApp({ store: db.url, tasks: [ship], logger: false });
    await (await ship.delay(0, { id: "removed" })).cancel();
    await using one = await begin(db.url, "ISOLATION LEVEL SERIALIZABLE");
    await using two = await begin(db.url, "ISOLATION LEVEL SERIALIZABLE");
    await ship.delay(1, { tx: one, id: "a" });
    await ship.delay(2, { tx: two, id: "b" });
    await app.tasks.remove("removed");
    await ship.delay(3, { tx: one, id: "removed" });
    await one.query("COMMIT");
    await two.query("COMMIT");
    expect((await app.tasks.list()).items).toHaveLength(3);
  });

  test("a transaction in a copy of the database is refused, or reported", async () => {
    await using db = await setup.start();
    const [ship, logger] = [defineShip(), setupWarnings()];
    await using _app = await createApp({ store: db.url, tasks: [ship], logger });
    await using copy = await db.server.copy();
    await copy.start();
    await ship.delay(0);
    await using tx = await begin(shopUrl(copy));
    await expect(ship.delay(1, { tx })).rejects.toThrow("another database");
    // Without its history, the copy looks like the store after a restart.
    await using other = await openStore(shopUrl(copy));
    await other.upkeep?.compact(await putText(other, "a"));
    await ship.delay(2, { tx });
    await expect.poll(() => logger.all).toEqual([expect.stringContaining("in a copy of")]);
    await expect(ship.delay(3, { tx })).rejects.toThrow("another database");
  });

  test.each(["a read", "a guard on the last"])("deposits keep their order in %s", async (by) => {
    await using db = await setup.start();
    await using store = await openStore(db.url, { tend: false });
    const keys = Array.from({ length: 5_000 }, (_, n) => `entry-${n}`);
    const value = Buffer.from("1");
    await using tx = await begin(db.url);
    const producer = await openStore(db.url);
    const deposits = keys.map((key, n) => ({ key, value, others: [], refusedKey: `r${1e6 + n}` }));
    await producer.inbox?.put(tx, deposits);
    await producer.close();
    await tx.query("COMMIT");
    if (by === "a read") await store.range(prefixRange("entry-4999"));
    else
      await store.commit([
        { guards: [{ key: "entry-4999", is: "absent" }], writes: [del("none")] },
      ]);
    const ordered = `select convert_from(key, 'UTF8') as key from etask.entries
      where created > 0 order by created, length(key), entries.key`;
    expect((await db.server.sql(ordered, "shop")).map(({ key }) => key)).toEqual(keys);
  });
});
