/**
 * `node examples/upload/server.ts`: a page of your own with a bar that shows how far
 * its visitor's task is.
 *
 * The upload makes a task and answers with a token for it. The page follows that task and nothing
 * else, also after a lost connection, and whichever instance of the server answers.
 */
import { randomBytes } from "node:crypto";
import { once } from "node:events";
import { readFile } from "node:fs/promises";
import { createServer, type IncomingMessage } from "node:http";
import type { AddressInfo } from "node:net";
import { setTimeout as sleep } from "node:timers/promises";
import { createApp, defineTask } from "etask";
import { createTaskFeed } from "etask/dashboard";

const UPLOAD_BYTES_MAX = 100_000;

const countLetters = defineTask({
  name: "letters.count",
  run: async (text: string, ctx) => {
    const letters = text.replace(/[^\p{L}]/gu, "");
    for (let percent = 0; percent <= 100; percent += 2) {
      ctx.progress(percent, { seen: Math.round((letters.length * percent) / 100) });
      await sleep(60);
    }
    return letters.length;
  },
});

await using app = await createApp({ tasks: [countLetters] });
await using worker = app.createWorker();
await worker.start();
// All instances of a server have the same one, from their settings.
const secret = process.env.FEED_SECRET ?? randomBytes(32).toString("hex");
const feed = createTaskFeed(app, { secret });
const page = await readFile(new URL("./page.html", import.meta.url));

async function textOf(request: IncomingMessage): Promise<string> {
  let text = "";
  for await (const chunk of request.setEncoding("utf8")) {
    text += chunk;
    if (text.length > UPLOAD_BYTES_MAX) throw new RangeError("This file is too large.");
  }
  return text;
}

const server = createServer(async (request, response) => {
  const { url = "/", method } = request;
  if (url.startsWith("/progress")) return feed.node(request, response);
  if (method !== "POST") return response.setHeader("content-type", "text/html").end(page);
  try {
    const { id } = await countLetters.delay(await textOf(request));
    response.end(feed.token(id, { expiresIn: "10m", result: true }));
  } catch (error) {
    response.writeHead(413).end((error as Error).message);
  }
});
await once(server.listen(Number(process.env.PORT ?? 0), "127.0.0.1"), "listening");
console.log(`Open http://127.0.0.1:${(server.address() as AddressInfo).port}/; Ctrl-C ends it`);
await worker.run();
server.closeAllConnections();
server.close();
