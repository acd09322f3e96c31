/** The words that the list of errors shows for a group. */
import { expect, test } from "vitest";
import { createApp } from "../../../src/app/app.ts";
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
  expect(JSON.stringify(groups)).not.toMatch(/email|column/);
});
