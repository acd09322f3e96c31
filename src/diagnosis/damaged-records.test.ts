import { expect, test } from "vitest";
import { createApp } from "../app/app.ts";
import { createMemoryStorage } from "../store/memory/index.ts";
import { put } from "../store/part.ts";
import { taskKey } from "../task/keys/keyspace.ts";
import { listenForRecords, recordFindings } from "./damaged-records.ts";

test("doctor: damaged records are reported, but only while it listens", async () => {
  const store = createMemoryStorage().open();
  await store.commit([{ guards: [], writes: [put(taskKey("b", "spec"), Buffer.from("{"))] }]);
  await using app = await createApp({ store, logger: false });
  {
    using records = listenForRecords();
    const tasks = (await app.tasks.list()).items.length;
    expect(recordFindings(records, tasks)).toMatchObject({
      level: "warning",
      headline: "damaged or not written by etask: task/b#spec (The record is not valid JSON.)",
    });
  }
  using records = listenForRecords();
  expect(recordFindings(records, 1)).toMatchObject({ level: "ok" });
});
