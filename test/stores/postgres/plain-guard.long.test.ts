import { expect, test } from "vitest";
import { createApp, defineTask } from "../../../src/index.ts";
import { KEY_A, withKeys } from "../../features/encryption/keys.ts";
import { newStoreIn, postgresForFile } from "../../support/postgres-harness.ts";
import { begin } from "./support.ts";

const server = postgresForFile();
const REFUSAL = "workers of charge encrypt";

test("no codec: calls in a transaction are refused, and leave it usable", async () => {
  const store = newStoreIn(server().url);
  const tasks = [defineTask({ name: "charge", run: (card: string) => card })];
  await using app = await createApp({ store, tasks, logger: false, ...withKeys(KEY_A) });
  await app.createWorker().start();
  await using web = await createApp({ store, logger: false });
  await web.tasks.enqueue("charge", "", { id: "waits", in: "1d", allowPlain: true });
  await using tx = await begin(store);
  await expect(web.tasks.enqueue("charge", "card", { tx })).rejects.toThrow(REFUSAL);
  const many = web.tasks.enqueueMany("charge", [{ input: "card" }], { tx });
  await expect(many).rejects.toThrow(REFUSAL);
  await expect(web.tasks.signal("waits", "go", "card", { tx })).rejects.toThrow(REFUSAL);
  const meant = await web.tasks.enqueue("charge", "plain", { tx, unique: "k", allowPlain: true });
  await tx.query("COMMIT");
  expect(await app.tasks.handle(meant.id).result()).toBe("plain");
});
