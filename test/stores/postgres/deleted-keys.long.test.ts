/** A row that is deleted with SQL leaves no event in the log. */
import { describe, expect, test, vi } from "vitest";
import { aborted } from "../../../src/base/async/aborted.ts";
import { systemRandom } from "../../../src/base/values/random.ts";
import { openSession } from "../../../src/coordination/session.ts";
import { createApp, defineTask, openStore, type Store } from "../../../src/index.ts";
import { put } from "../../../src/store/part.ts";
import { Statements } from "../../../src/store/postgres/statements.ts";
import { keyRange } from "../../../src/store/range.ts";
import { createVirtualClock } from "../../../src/testing/virtual-clock.ts";
import { HANG_MS } from "../../support/hang.ts";
import { startPostgres } from "../../support/postgres-server.ts";
import { SETUPS } from "./setups.ts";
import { begin, putText } from "./support.ts";
import { followEvents } from "./watching.ts";

const TTL_MS = 600_000;
const value = Buffer.from("1");

/** Returns the key's create revision. */
async function putLeased(store: Store, key: string, lease: string): Promise<number> {
  const [result] = await store.commit([{ guards: [], writes: [put(key, value, lease)] }]);
  return result?.revision ?? 0;
}

describe.each(SETUPS)("$name", (setup) => {
  test("a session is lost at its next renewal, and watches see the deletion", async () => {
    await using db = await setup.start();
    await using store = await openStore(db.url);
    const clock = createVirtualClock();
    const options = { key: "leader", value, ttlMs: TTL_MS, here: true };
    await using session = await openSession(store, { clock, random: systemRandom }, options);
    const after = await putLeased(store, "mark", session.lease.id);
    const next = followEvents(store, keyRange("leader"), after);
    await expect.poll(() => clock.untilNextTimer()).toBe(TTL_MS / 3);
    await db.server.sql("delete from etask.entries where key = 'leader'", "shop");
    await clock.advance(TTL_MS / 3);
    await expect.poll(() => session.lost.aborted).toBe(true);
    expect(await next()).toMatchObject([{ type: "delete", key: "leader" }]);

    // A key that has a new owner is not reported as deleted.
    await putText(store, "leader");
    await store.revoke((await store.grant(TTL_MS)).id, "leader");
    await putText(store, "leader");
    expect(await next(2)).toMatchObject([{ type: "put" }, { type: "put" }]);
  });

  test("a renewal is one statement, and succeeds while the entries are locked", async () => {
    await using db = await setup.start({}, { default_pool_size: 3 });
    await using store = await openStore(db.url, { tend: false });
    const { id } = await store.grant(TTL_MS);
    const created = await putLeased(store, "leader", id);
    using statements = vi.spyOn(Statements.prototype, "rows");
    await store.keepAlive(id, created);
    expect(statements).toHaveBeenCalledTimes(1);

    const expiry = () => db.server.sql("select expires::text from etask.leases", "shop");
    const before = await expiry();
    await using vacuum = await begin(db.directUrl);
    await vacuum.query("lock table etask.entries");
    await store.keepAlive(id, created);
    expect(await expiry()).not.toEqual(before);
  });
});

test("a busy worker aborts its handler, and an idle one survives an emptied table", async () => {
  await using server = await startPostgres();
  const started = Promise.withResolvers<AbortSignal>();
  let runs = 0;
  const job = defineTask({
    name: "job",
    async run(_: undefined, { signal }) {
      runs += 1;
      started.resolve(signal);
      if (runs === 1) await aborted(signal);
      signal.throwIfAborted();
      return runs;
    },
  });
  await using app = await createApp({ store: server.url, tasks: [job], logger: false });
  await app.createWorker({ idle: false }).start();
  const handle = await job.delay(undefined);
  const signal = await started.promise;
  await server.sql("delete from etask.entries where key like 'worker/%'");
  await aborted(signal);
  expect(await handle.result()).toBe(2);

  await server.sql("delete from etask.entries");
  const sessions = "select from etask.entries where key like 'worker/%' or key = 'beat/leader'";
  await expect.poll(() => server.sql(sessions), { timeout: HANG_MS }).toHaveLength(2);
  expect(await (await job.delay(undefined)).result()).toBe(3);
});
