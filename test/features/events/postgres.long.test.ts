/** A send comes after the transactions that have committed, although no worker has seen them. */
import { expect, test } from "vitest";
import { type AppOptions, createApp } from "../../../src/index.ts";
import { connect } from "../../stores/postgres/support.ts";
import { newStoreIn, postgresForFile } from "../../support/postgres-harness.ts";
import { KEY_A, withKeys } from "../encryption/keys.ts";
import { ANNA, billing, NOBODY, payment, statesOf } from "./billing.ts";

const server = postgresForFile();

async function open(store: string, options: AppOptions = {}) {
  const shop = billing();
  const app = await createApp({ store, tasks: shop.tasks, logger: false, beat: false, ...options });
  const tx = await connect(store);
  const commit = async <T>(work: () => Promise<T>) => {
    await tx.query("BEGIN");
    const result = await work();
    await tx.query("COMMIT");
    return result;
  };
  const close = () => tx.end().then(() => app.close());
  return { ...shop, app, tx, commit, [Symbol.asyncDispose]: close };
}

test.each([{}, { id: "1" }])(
  "a send with %o reaches the tasks of transactions",
  async (options) => {
    const store = newStoreIn(server().url);
    await using sender = await open(store);
    await using other = await open(store);
    const { dunning, plan, tx, commit } = other;
    await commit(() => dunning.delay(ANNA, { tx }));
    expect((await sender.paid.send(ANNA, options.id ? { id: "0" } : {})).cancelled).toBe(1);
    // With `unique`, the transaction leaves only a request.
    const waiting = await commit(async () => {
      await dunning.delay(ANNA, { tx, unique: "k" });
      const task = await plan.delay(ANNA, { tx });
      await task.signal(payment, "earlier", { tx });
      return task;
    });
    expect(await sender.paid.send(ANNA, options)).toEqual({
      started: 1,
      signalled: 1,
      cancelled: 1,
    });
    expect(await statesOf(sender.app, "dunning")).toEqual(["cancelled", "cancelled"]);
    await sender.app.createWorker().start();
    expect(await waiting.result()).toBe("earlier");
  },
);

test("a send makes no call while it cannot carry out a request for one of its tasks", async () => {
  const store = newStoreIn(server().url);
  await using keyless = await open(store);
  await using owner = await open(store, withKeys(KEY_A));
  await owner.commit(() => owner.dunning.delay(ANNA, { tx: owner.tx, unique: "k" }));
  const refusal = { code: "STORE_BUSY", message: expect.stringContaining("was not sent") };
  await expect(keyless.restarted.send(ANNA, { id: "1" })).rejects.toMatchObject(refusal);
  const report = await owner.restarted.send(ANNA, { id: "1" });
  expect(report).toEqual({ ...NOBODY, started: 1, cancelled: 1 });
});
