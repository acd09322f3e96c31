import { expect, test } from "vitest";
import { createApp, defineTask } from "../../../src/index.ts";
import { newStoreIn, postgresForFile } from "../../support/postgres-harness.ts";
import { begin } from "./support.ts";

const server = postgresForFile();

test("budgets: a transaction checks a cost against the number in force", async () => {
  const limit = { starts: "100/1h", cost: (tokens: number) => tokens };
  const ask = defineTask<number>({ name: "ask", limit, run() {} });
  const store = newStoreIn(server().url);
  await using app = await createApp({ store, tasks: [ask], logger: false });
  await app.limits.set("ask", { starts: "200/1h" });
  await app.createWorker().start();
  await using tx = await begin(store);
  await expect(ask.delay(201, { tx })).rejects.toThrow("the whole budget ask is 200/1h");
  const task = await ask.delay(150, { tx });
  await tx.query("COMMIT");
  await task.result();
  expect((await app.limits.get("ask")).used).toBe(150);
});
