import { expect, test } from "vitest";
import { put } from "../../../src/store/part.ts";
import { lostKey } from "../../../src/task/keys/keyspace.ts";
import { encodeRecord } from "../../../src/task/records/records.ts";
import { jsonLines, makeSandbox } from "./command.ts";

test("workers lost: who died, when, how, and with which tasks", async () => {
  await using sandbox = await makeSandbox();
  expect((await sandbox.etask("workers", "lost")).stderr).toContain(
    "No workers died while running tasks.",
  );
  const worker = "media-1.4f5c0d2be1a87c36";
  await sandbox.within(async ({ store }) => {
    const held = { count: 5, tasks: ["a", "b", "c", "d", "e"], how: "crashed" };
    const value = encodeRecord({ at: Date.now() - 180_000, host: "n1", pid: 7, ...held });
    await store.commit([{ guards: [], writes: [put(lostKey(worker), value)] }]);
  });
  const [head, row] = (await sandbox.etask("workers", "lost")).stdout.split("\n");
  expect(head).toMatch(/^ID +HOST +PID +SINCE +CAUSE +TASKS$/);
  expect(row).toMatch(/^media-1\.4f5c0d2be1a87c36 +n1 +7 +3m +crashed +a, b, c and 2 more$/);
  const json = jsonLines((await sandbox.etask("workers", "lost", "--json")).stdout);
  expect(json).toMatchObject([{ id: worker, name: "media-1", host: "n1", count: 5 }]);
});
