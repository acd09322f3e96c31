import { expect, test } from "vitest";
import { createApp } from "../../../src/index.ts";
import { defineIngest, INDEXES, idsOf, keysWith } from "../../features/tags/support.ts";
import { newStoreIn, postgresForFile } from "../../support/postgres-harness.ts";
import { begin } from "./support.ts";

const server = postgresForFile();

test("tags: a transaction never joins the task of another tenant", async () => {
  const ingest = defineIngest();
  const store = newStoreIn(server().url);
  await using app = await createApp({ store, tasks: [ingest], logger: false });
  await app.createWorker().start();
  await using tx = await begin(store);
  const own = await ingest.delay({ tenant: "a" }, { tx });
  const late = await ingest.delay({ tenant: "a" }, { tx, id: "same" });
  await ingest.delay({ tenant: "b" }, { id: "same" });
  await tx.query("COMMIT");
  expect(await own.result()).toEqual(["a"]);
  await expect(late.result()).rejects.toMatchObject({ code: "TAG_MISMATCH" });
  await expect.poll(() => idsOf(app, "a")).toEqual([expect.stringMatching(/^refused\//), own.id]);
  expect(await app.erase({ tag: "a" })).toMatchObject({ complete: true, removed: 2 });
  expect(await keysWith(app.store, INDEXES)).toHaveLength(2);
});

test("tags: an erasure finds a waiting request that was made by name", async () => {
  const store = newStoreIn(server().url);
  await using service = await createApp({ store, logger: false });
  await using tx = await begin(store);
  const job = { tenant: "a", data: "SECRET" };
  await service.tasks.enqueue("ingest", job, { tx, unique: "k" });
  await tx.query("COMMIT");
  expect((await service.erase({ tag: "a" })).left).toMatchObject([{ reason: "tags-unknown" }]);
  await using app = await createApp({ store, tasks: [defineIngest()], logger: false });
  expect(await app.erase({ tag: "a" })).toMatchObject({ complete: true, removed: 1 });
  expect(await keysWith(app.store, /SECRET/)).toEqual([]);
});
