/** The web server of a document assistant. docs/guides/assistant.md says how to run it. */
import { randomUUID } from "node:crypto";
import { once } from "node:events";
import type { AddressInfo } from "node:net";
import { createApp } from "etask";
import { createTaskFeed } from "etask/dashboard";
import express from "express";
import { createTable, insertDocument, pool } from "./documents.ts";
import { summarize } from "./tasks.ts";

await createTable();
const app = await createApp({ tasks: [summarize] });
// All instances of your server need the same secret.
const feed = createTaskFeed(app, { secret: process.env.FEED_SECRET ?? randomUUID() });

/** Stands in for your login. Take the tenant from the user's session, never from a parameter. */
function tenantOf({ query }: express.Request): string {
  return query.tenant === "globex" ? "globex" : "acme";
}

async function upload(tenant: string, body: string): Promise<void> {
  const estimate = Math.ceil(body.length / 4) + 2_000;
  const tx = await pool.connect();
  try {
    await tx.query("BEGIN");
    const document = await insertDocument(tx, tenant, body);
    await summarize.delay({ tenant, document, estimate }, { tx });
    await tx.query("COMMIT");
  } catch (error) {
    await tx.query("ROLLBACK");
    throw error;
  } finally {
    tx.release();
  }
}

const site = express();
site.use("/progress", feed.node);
site.get("/token", (request, response) => {
  const tag = `tenant:${tenantOf(request)}`;
  const token = feed.token({ tag }, { streams: ["answer"], result: true });
  response.set("cache-control", "no-store").send(token);
});
site.post("/upload", express.text({ limit: "200kb" }), async (request, response) => {
  if (request.body) await upload(tenantOf(request), request.body);
  response.sendStatus(request.body ? 204 : 400);
});
site.use(express.static(`${import.meta.dirname}/pages`, { extensions: ["html"] }));

const server = site.listen(Number(process.env.PORT ?? 8080), "127.0.0.1");
await once(server, "listening");
console.log(`Open http://127.0.0.1:${(server.address() as AddressInfo).port}/`);
