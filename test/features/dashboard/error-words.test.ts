/** The words that the list of errors shows for a group. */
import { expect, test } from "vitest";
import { createApp } from "../../../src/app/app.ts";
import type { Right } from "../../../src/base/security/rights.ts";
import { createClient } from "../../../src/client/index.ts";
import { encrypt } from "../../../src/codec/index.ts";
import { createMemoryStorage } from "../../../src/store/memory/index.ts";
import { defineTask } from "../../../src/task/define/task.ts";
import { KEY_A } from "../encryption/keys.ts";
import { failAll, type Served, serveDashboard } from "./support.ts";

const insert = defineTask({
  name: "insert",
  run: (message: string) => Promise.reject(new Error(message)),
});
const missing = (column: string, row = 1) => `column "${column}" of row ${row} is missing`;

async function groupsOf({ url }: Served, text = "") {
  return (await createClient({ url }).get("errors", { text })).groups;
}

test("errors: a group keeps the words that its messages share, under the same key", async () => {
  await using served = await serveDashboard([insert]);
  const messages = [missing("email", 1), missing("email", 2), missing("phone", 3)];
  await failAll(served.app, await insert.delayMany(messages));
  const key = JSON.stringify(["insert", "Error", "column … of row … is missing"]);
  expect(await groupsOf(served, "email")).toMatchObject([
    { key, count: 2, message: 'column "email" of row … is missing' },
  ]);
  expect(await groupsOf(served)).toMatchObject([
    { key, count: 3, message: "column … of row … is missing" },
  ]);
  const { rows } = await createClient({ url: served.url }).get("tasks", {
    tab: "failed",
    group: key,
  });
  expect(rows).toHaveLength(3);
});

test("errors: a group does not tell what the hidden messages in it say", async () => {
  await using served = await serveDashboard([insert], {
    redact: (task) => JSON.parse(JSON.stringify(task).replaceAll("4711", "0000")),
  });
  const messages = [missing("email"), missing("email"), "Card 4711 is blocked"];
  await failAll(served.app, await insert.delayMany(messages));
  expect((await groupsOf(served)).map(({ message }) => message).sort()).toEqual([
    "Card 0000 is blocked",
    "column … of row … is missing",
  ]);
});

test("errors: a group of encrypted failures has none of their words", async () => {
  const storage = createMemoryStorage();
  const codec = encrypt({ keys: [KEY_A] });
  await using keyed = await createApp({
    store: storage.open(),
    tasks: [insert],
    codec,
    logger: false,
  });
  await failAll(keyed, await insert.delayMany([missing("email"), missing("email")]));
  await using keyless = await serveDashboard([], {}, { store: storage.open() });
  const groups = await groupsOf(keyless);
  expect(groups).toMatchObject([{ count: 2, message: expect.stringMatching(/\(group \w+\)$/) }]);
  expect(groups[0]?.messages).toBeUndefined();
  expect(JSON.stringify(groups)).not.toMatch(/email|column/);
});

const bounces = (code: number, length: number) =>
  Array.from({ length }, (_, n) => `SMTP ${code} for user${code}${n}@example.org`);

test("errors: a mixed group counts its messages, and one of them is retried alone", async () => {
  await using served = await serveDashboard([insert]);
  await failAll(served.app, await insert.delayMany([...bounces(421, 30), ...bounces(550, 2)]));
  const [{ key: group = "", messages = [] } = {}] = await groupsOf(served);
  const message = "SMTP 421 for …@example.org";
  expect(messages).toMatchObject([
    { message, count: 30 },
    { message: "SMTP 550 for …@example.org", count: 2 },
  ]);
  const client = createClient({ url: served.url });
  expect(await client.act({ action: "retryGroup", group, message })).toMatchObject({ done: 30 });
  const { items } = await served.app.tasks.failed();
  expect(items.map(({ error }) => error.message).sort()).toEqual(bounces(550, 2));
});

test("errors: a group lists its 10 most frequent messages", async () => {
  await using served = await serveDashboard([insert]);
  const twice = Array.from({ length: 24 }, (_, n) => `SMTP ${420 + (n % 12)}`);
  await failAll(served.app, await insert.delayMany([...twice, "SMTP 431"]));
  const [{ messages = [] } = {}] = await groupsOf(served);
  expect([messages.length, messages[0]]).toMatchObject([10, { message: "SMTP 431", count: 3 }]);
});

test("errors: each listed message is redacted, and none finds hidden text", async () => {
  let rights: "all" | Right[] = "all";
  await using served = await serveDashboard([insert], {
    authorize: () => ({ rights }),
    redact: (task) => JSON.parse(JSON.stringify(task).replaceAll("4711", "0000")),
  });
  await failAll(served.app, await insert.delayMany(["Card 4711", "Card 4711", "Card 5"]));
  const client = createClient({ url: served.url });
  const [{ key: group = "", messages } = {}] = await groupsOf(served);
  expect(messages).toBeUndefined();
  expect((await client.get("errors", { group })).groups[0]?.messages).toMatchObject([
    { message: "Card 0000", count: 2 },
    { message: "Card 5", count: 1 },
  ]);
  const count = async (key: string, message?: string) =>
    (await client.act({ action: "retryGroup", group: key, message, dryRun: true })).done;
  expect([await count(group, "Card 0000"), await count(group, "Card 4711")]).toEqual([2, 0]);
  rights = ["read", "retry"];
  const blank = JSON.stringify(["insert", "Error", ""]);
  expect([await count(blank), await count(blank, "Card 5")]).toEqual([3, 0]);
});
