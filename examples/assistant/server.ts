/** The web server of a chat. docs/guides/assistant.md says how to run it. */
import { randomUUID } from "node:crypto";
import { once } from "node:events";
import type { AddressInfo } from "node:net";
import { build } from "esbuild";
import { createApp } from "etask";
import { createChatHandler } from "etask/dashboard";
import express from "express";
import { createTable, loadMessages, saveQuestion } from "./history.ts";
import { answer } from "./tasks.ts";

const PAGE = `<!doctype html><html lang="en"><title>Assistant</title><link rel="icon" href="data:,">
<meta name="viewport" content="width=device-width"><meta name="color-scheme" content="light dark">
<style>body { max-width: 40rem; margin: 2rem auto; font-family: system-ui }
.card { padding: 1rem; border: thin solid; border-radius: 0.5rem }</style>
<main></main><script type="module" src="/page.js"></script></html>`;

/** Stands in for your login, which anybody could fake here. Take the owner from a session. */
function tenantOf(request: Request): string {
  return request.headers.get("x-tenant") === "globex" ? "globex" : "acme";
}

await createTable();
const app = await createApp({ tasks: [answer] });
const chats = createChatHandler(app, {
  secret: process.env.FEED_SECRET ?? randomUUID(),
  authorize: (request) => tenantOf(request),
  history: (chat) => loadMessages(chat),
  allowEdits: true,
  async start(turn) {
    await saveQuestion(turn);
    await answer.delay(turn.chat, turn.options);
  },
});

const entryPoints = [`${import.meta.dirname}/page.tsx`];
const { outputFiles } = await build({ entryPoints, bundle: true, write: false, jsx: "automatic" });

const site = express();
site.use("/chat", chats.node);
site.get("/page.js", (_, response) => response.type("js").send(outputFiles[0]?.text));
site.get("/", (_, response) => response.send(PAGE));

const server = site.listen(Number(process.env.PORT ?? 8080), "127.0.0.1");
await once(server, "listening");
console.log(`Open http://127.0.0.1:${(server.address() as AddressInfo).port}/`);
