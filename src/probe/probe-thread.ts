/**
 * The entry point of the worker thread that `serveProbe` starts. It runs the HTTP server of the
 * monitoring endpoints, so that they respond even while a task's handler blocks the main thread.
 *
 * `/livez` is answered here. Every other request is posted to the main thread, and gets a fallback
 * response (`answerForBusy`) if the main thread does not reply in time.
 */
import { createServer, type ServerResponse } from "node:http";
import type { AddressInfo } from "node:net";
import { parentPort, workerData } from "node:worker_threads";
import { systemClock } from "../base/time/clock.ts";
import { durationMs } from "../base/time/duration.ts";
import { answerText, headersFor, REPLACED, refusal, type WebAnswer } from "./http.ts";
import type { ProbeAddress, ProbeQuestion, ProbeReply } from "./serve-probe.ts";

/** How long to wait for the main thread, which replies sooner unless a handler blocks it. */
const ANSWER_MS_MAX = 950;
const METRICS_MS_MAX = 3_000;
const DAY_MS = 86_400_000;
const BUSY = "A handler has blocked the event loop.";
const PENDING_MAX = 100;
const REQUEST_MS_MAX = 5_000;
const CONNECTIONS_MAX = 100;

const port = parentPort;
if (!port) throw new Error("probe-thread.ts must be run as a worker thread.");
const postToMain = (question: ProbeQuestion) => port.postMessage(question);
/** The requests that wait for the main thread's reply, by id. */
const pending = new Map<number, (answer: WebAnswer) => void>();
let lastRequestId = 0;

/** The last metrics, so that a busy process still reports some. */
let metrics: WebAnswer | undefined;

/**
 * The response while the main thread is blocked: 503, except that `/metrics` succeeds with the last
 * known values, so that Prometheus does not mistake a busy process for a dead one.
 */
function answerForBusy(url: string): WebAnswer {
  if (isEndpoint("metrics", url)) return metrics ?? answerText(200, `# ${BUSY}`);
  return answerText(503, BUSY);
}

function isEndpoint(name: string, url: string): boolean {
  return new RegExp(`/${name}(\\?|$)`).test(url);
}

/** Forwards a request to the main thread, and resolves to its reply or to the fallback. */
function forwardToMain(url: string): Promise<WebAnswer> {
  if (pending.size >= PENDING_MAX) return Promise.resolve(answerForBusy(url));
  return new Promise((resolve) => {
    lastRequestId += 1;
    const id = lastRequestId;
    // Kubernetes waits for 1 s, Prometheus for 10 s.
    const ms = isEndpoint("metrics", url) ? METRICS_MS_MAX : ANSWER_MS_MAX;
    const cancel = systemClock.after(ms, () => end(answerForBusy(url)));
    const end = (answer: WebAnswer) => {
      cancel();
      pending.delete(id);
      resolve(answer);
    };
    pending.set(id, (answer) => {
      if (isEndpoint("metrics", url)) metrics = answer;
      end(answer);
    });
    postToMain({ id, url });
  });
}

/** When the ping that the main thread has yet to answer was sent. */
let pingedAt: number | undefined;
/** Whether a deploy has removed etask's files under this process, which then needs a restart. */
let isReplaced = false;

/**
 * A busy process is alive. With `?busy=DURATION`, it counts as dead once its main thread has been
 * blocked for that long.
 */
function answerToLivez(url: string): WebAnswer {
  if (isReplaced) return REPLACED;
  const given = new URLSearchParams(url.split("?")[1]).get("busy");
  if (given === null) return answerText(200, "ok");
  try {
    const maxMs = durationMs("busy", given as never, 1_000, DAY_MS);
    if (pingedAt === undefined) {
      pingedAt = systemClock.monotonic();
      postToMain({ ping: true });
    }
    const busyMs = systemClock.monotonic() - pingedAt;
    if (busyMs < maxMs) return answerText(200, "ok");
    return answerText(503, `${BUSY.slice(0, -1)} for ${Math.round(busyMs / 1_000)} s.`);
  } catch (error) {
    return answerText(400, error instanceof Error ? error.message : String(error));
  }
}

function send(response: ServerResponse, { status, type, body }: WebAnswer): void {
  response.writeHead(status, headersFor(type)).end(body);
}

const server = createServer({ requestTimeout: REQUEST_MS_MAX }, async (request, response) => {
  const { method, url = "/" } = request;
  const refused = refusal(method);
  if (refused) return send(response, refused);
  send(response, isEndpoint("livez", url) ? answerToLivez(url) : await forwardToMain(url));
});
server.maxConnections = CONNECTIONS_MAX;
server.on("error", (error: NodeJS.ErrnoException) => {
  postToMain({ failed: { code: error.code ?? "", message: error.message } });
});
port.on("message", (reply: ProbeReply) => {
  if ("answer" in reply) pending.get(reply.id)?.(reply.answer);
  else if ("pong" in reply) pingedAt = undefined;
  else if ("replaced" in reply) isReplaced = true;
  else {
    server.close(() => port.close());
    server.closeAllConnections();
  }
});
const { host, port: wanted } = workerData as ProbeAddress;
server.listen(wanted, host, () => {
  postToMain({ listening: (server.address() as AddressInfo).port });
});
