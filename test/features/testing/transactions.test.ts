import { expect, test } from "vitest";
import { createApp, defineTask } from "../../../src/index.ts";
import { testApp } from "../../../src/testing/index.ts";

const mail = defineTask({ name: "mail", run: (to: string) => `sent to ${to}` });

test("testApp: accepts any tx, and acts at once", async () => {
  await using t = await testApp({ tasks: [mail] });
  const tx = {};
  const handle = await mail.delay("ops", { tx, in: "1d" });
  await mail.delayMany(["a", "b"], { tx });
  expect(await t.until(handle.result())).toBe("sent to ops");
  expect(await t.enqueued(mail)).toHaveLength(3);
  const first = await mail.delay("a", { tx, unique: "k", in: "1d" });
  expect((await mail.delay("b", { tx, unique: "k" })).id).toBe(first.id);
  expect((await first.cancel({ tx })).state).toBe("cancelled");
});

test("tx: on another store the error says so, and nothing is enqueued", async () => {
  await using app = await createApp({ store: "memory:", tasks: [mail], logger: false });
  await expect(mail.delay("ops", { tx: {} })).rejects.toMatchObject({
    code: "INVALID_OPTIONS",
    message: expect.stringMatching(/^tx needs a postgres: store.*this store is memory:/),
  });
  expect((await app.tasks.list()).items).toEqual([]);
});
