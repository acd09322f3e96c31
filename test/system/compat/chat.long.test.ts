/** A chat's page and server, of which one is of the previous release. */
import { beforeAll, expect, test } from "vitest";
import { createMemoryStorage } from "../../../src/store/memory/index.ts";
import { agent } from "../../features/ai/mock-model.ts";
import { createPlainChat as createChat, serveChat } from "../../features/ai/served-chat.ts";
import { buildRelease, PREVIOUS_RELEASE } from "../../support/releases.ts";

let folder: string;
beforeAll(async () => {
  folder = await buildRelease(PREVIOUS_RELEASE);
});

const load = (path: string) => import(`${folder}/dist/${path}`);

test.for(["page", "server"])("an older %s sends, regenerates and edits", async (older) => {
  const storage = createMemoryStorage();
  const { createApp } = await load("index.js");
  const { createChatHandler } = await load("dashboard/index.js");
  const { DurableChatTransport } = await load("client/index.js");
  await using oldApp = await createApp({ store: storage.open(), logger: false });
  await using served = await serveChat(agent(), {
    createChat,
    store: storage.open(),
    handler: { allowEdits: true },
    ...(older === "page"
      ? { Transport: DurableChatTransport }
      : { createHandler: (_, options) => createChatHandler(oldApp, options) }),
  });
  const tab = served.open();
  for (const text of ["A", "B"]) await tab.sendMessage({ text });
  await tab.regenerate();
  await tab.sendMessage({ text: "X", messageId: String(tab.messages[0]?.id) });
  expect([tab.screen(), tab.errors, served.rows.length]).toEqual([["X", "|Hi"], [], 1]);
  expect(await served.turns()).toHaveLength(4);
});
