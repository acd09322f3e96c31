/** NaN and Infinity on each store, and for those who read them as null. */
import pg from "pg";
import { expect, test } from "vitest";
import { createApp, defineSignal, defineTask } from "../../../src/index.ts";
import { createHastyClock } from "../../stores/copy/hasty-clock.ts";
import { begin } from "../../stores/postgres/support.ts";
import { startEtcd } from "../../support/etcd-server.ts";
import { useThirdLayout } from "../../support/first-layout.ts";
import { HANG_MS } from "../../support/hang.ts";
import { newStoreIn, postgresForFile } from "../../support/postgres-harness.ts";
import { PREVIOUS_RELEASE } from "../../support/releases.ts";
import { createWorld } from "../../support/world.ts";
import { loadRelease } from "../../system/compat/load-release.ts";
import { makeSandbox } from "../cli/command.ts";
import { withinOn } from "../cli/within.ts";
import { serveDashboard } from "../dashboard/support.ts";
import { expectNumbersKept, ODD } from "./number-paths.ts";

const server = postgresForFile();
const NULLS = ODD.map(() => null);

test("numbers: they survive on etcd", async () => {
  await using etcd = await startEtcd();
  await expectNumbersKept({ store: etcd.url });
});

test("numbers: they survive on PostgreSQL", () =>
  expectNumbersKept({ store: newStoreIn(server().url) }));

test("numbers: they survive in a folder, and a copy of it", async () => {
  await using sandbox = await makeSandbox();
  await expectNumbersKept({ store: sandbox.store });
  const store = newStoreIn(server().url);
  const { code, stderr } = await withinOn(
    createHastyClock(),
    "store",
    "copy",
    sandbox.store,
    store,
  );
  expect(code, stderr).toBe(0);
  await using app = await createApp({ store, logger: false });
  expect(await app.tasks.get("listener")).toMatchObject({ input: ODD, result: [ODD, ODD] });
});

test("numbers: they survive transactions, and SQL sees null", async () => {
  const { url } = server();
  const pool = new pg.Pool({ connectionString: url });
  await using _pool = { [Symbol.asyncDispose]: () => pool.end() };
  const note = defineSignal<unknown>("note");
  const listener = defineTask({
    name: "listener",
    run: async (input: unknown, ctx) => [input, await ctx.waitFor(note)],
  });
  const order = defineTask({
    name: "order",
    async run(_: undefined, ctx) {
      const placed = await ctx.transaction("place", pool, async () => ODD);
      await ctx.step("send", async () => {
        await using tx = await begin(url);
        await listener.delay(placed, { tx, id: "requested", unique: "key" });
        await ctx.app.tasks.signal("requested", note, placed, { tx });
        await tx.query("commit");
      });
      return placed;
    },
  });
  await using app = await createApp({ store: url, tasks: [order, listener], logger: false });
  await app.createWorker({ awake: 0 }).start();
  expect(await (await order.delay(undefined)).result()).toEqual(ODD);
  expect(await app.tasks.handle("requested").result()).toEqual([ODD, ODD]);
  const { rows } = await pool.query("select input, result from etask.tasks where id = 'requested'");
  expect(rows).toEqual([{ input: NULLS, result: [NULLS, NULLS] }]);
});

test(
  "numbers: the previous release sees null, and derives the same key",
  async () => {
    const previous = await loadRelease(PREVIOUS_RELEASE);
    const { clock, random, storage, drive } = createWorld();
    await useThirdLayout(storage.open());
    const seen: [input: unknown, key: string][] = [];
    for (const etask of [{ createApp, defineTask }, previous]) {
      const charge = etask.defineTask({
        name: "charge",
        retry: { attempts: 2, delay: "1h" },
        run(input: unknown, ctx) {
          seen.push([input, ctx.idempotencyKey]);
          if (ctx.attempt === 1) throw new Error("Try again.");
        },
      });
      const order = etask.defineTask({
        name: "order",
        run: async (_: undefined, ctx) => ctx.run(charge, await ctx.step("load", () => ODD)),
      });
      const shared = { clock, random, tasks: [order, charge], logger: false } as const;
      const app = await drive(etask.createApp({ store: storage.open(), ...shared }));
      await drive(app.createWorker({ awake: 0 }).start());
      const handle = await drive(order.delay(undefined, { id: "order" }));
      await (etask === previous ? drive(handle.result()) : clock.advance("1s"));
      await drive(app.close());
    }
    const key = seen[0]?.[1];
    expect(seen).toEqual([
      [ODD, key],
      [NULLS, key],
    ]);
  },
  2 * HANG_MS,
);

test("numbers: the HTTP API sees null", async () => {
  const odd = defineTask({ name: "odd", run: () => ODD });
  await using served = await serveDashboard([odd]);
  await served.app.createWorker().start();
  const handle = await odd.delay();
  expect(await handle.result()).toEqual(ODD);
  const response = await fetch(`${served.url}api/tasks.get`, {
    method: "POST",
    headers: { "content-type": "application/json", "x-etask": "1" },
    body: JSON.stringify({ id: handle.id }),
  });
  expect(await response.json()).toMatchObject({ result: NULLS });
});
