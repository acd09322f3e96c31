/** A worker, and a page on which a user lists, follows and cancels only their tenant's tasks. */
import { randomUUID } from "node:crypto";
import { readFileSync } from "node:fs";
import { createServer } from "node:http";
import { createTaskFeed } from "etask/dashboard";
import { ingest, openApp } from "./tasks.ts";

const app = await openApp();
await app.createWorker().start();
// All instances of your server need the same secret.
const feed = createTaskFeed(app, { secret: process.env.FEED_SECRET ?? randomUUID() });
const page = readFileSync(new URL("page.html", import.meta.url));

const server = createServer(async (request, response) => {
  if (request.url?.startsWith("/jobs")) return feed.node(request, response);
  const tenant = "acme"; // Take it from the user's session, never from a parameter.
  if (request.url === "/token") {
    const token = feed.token({ tag: `tenant:${tenant}` }, { cancel: true, expiresIn: "10m" });
    return response.setHeader("cache-control", "no-store").end(token);
  }
  if (request.method !== "POST") return response.setHeader("content-type", "text/html").end(page);
  await ingest.delay({ tenant, file: "contract.pdf" });
  return response.writeHead(204).end();
});
server.listen(Number(process.env.PORT ?? 8080), "127.0.0.1", () => console.log(server.address()));
