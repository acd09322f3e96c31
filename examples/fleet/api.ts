/**
 * `node examples/fleet/api.ts`: enqueues tasks for nodes, and shows their
 * progress.
 *
 *   curl -X POST 'localhost:8080/node-1/disk.format?device=sda&request=ticket-81'
 *   curl localhost:8080/node-1
 *   curl localhost:8080/messages --data '{ "to": ["anna", "ben"], "text": "node-1 is full" }'
 */
import { once } from "node:events";
import { createServer, type IncomingMessage } from "node:http";
import type { AddressInfo } from "node:net";
import { json } from "node:stream/consumers";
import { createApp, isEtaskError } from "etask";
import { CLUSTER, sendMessage, tasks } from "./tasks.ts";

/** The longest wait of a caller, which may then repeat the request. */
const WAIT = { timeout: "5s" } as const;

const app = await createApp({ tasks, beat: false });

/** The status and body of an answer. */
async function answerTo(request: IncomingMessage): Promise<readonly [number, unknown]> {
  const { pathname, searchParams } = new URL(request.url ?? "/", "http://localhost");
  const [, place = "", name = ""] = pathname.split("/");
  const idPrefix = `${CLUSTER}/${place}/`;
  if (request.method === "GET") {
    const { items } = await app.tasks.list({ prefix: idPrefix });
    return [200, items.map(({ id, name, state, progress }) => ({ id, name, state, progress }))];
  }
  if (place === "messages") {
    const { to, text } = (await json(request)) as { to: string[]; text: string };
    const messages = to.map((each) => ({ to: each, text }));
    const sent = await sendMessage.delayMany(messages, { idPrefix }, WAIT);
    return [202, sent.map(({ id }) => id)];
  }
  if (!tasks.some((task) => task.name === name)) return [404, { message: `No task ${name}.` }];
  const { request: requestId, ...fields } = Object.fromEntries(searchParams);
  // The id names the request, so a repeated one creates no task, and a new one always does.
  const options = requestId ? { id: idPrefix + requestId } : { idPrefix };
  const { id } = await app.tasks.enqueue(name, { ...fields, node: place }, options, WAIT);
  return [202, { id }];
}

const server = createServer(async (request, response) => {
  const [status, body] = await answerTo(request).catch((error) => {
    const isAway = isEtaskError(error) && error.code === "STORE_UNAVAILABLE";
    return [isAway ? 503 : 400, { message: error.message }] as const;
  });
  response.writeHead(status, { "content-type": "application/json" }).end(JSON.stringify(body));
});
await once(server.listen(Number(process.env.PORT ?? 8080), "127.0.0.1"), "listening");
console.log(`api at http://127.0.0.1:${(server.address() as AddressInfo).port}`);
