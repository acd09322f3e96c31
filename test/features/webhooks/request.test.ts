/** What a webhook sends, judged by the verifier of Standard Webhooks, and what it keeps secret. */
import { inspect } from "node:util";
import { Webhook } from "standardwebhooks";
import { expect, expectTypeOf, test, vi } from "vitest";
import { z } from "zod";
import { type WebhookInput, webhookTask } from "../../../src/kinds/http/index.ts";
import { runHandler } from "../../../src/testing/run-handler.ts";
import { createAttempt, failureOf, run } from "../../support/attempt.ts";
import { type Arrived, HttpServer, NO_HOST } from "../http/http-server.ts";
import { eventFor, openCustomers, SECRET, TOKEN } from "./customers.ts";

const secretOf = (bytes: number) => `whsec_${Buffer.alloc(bytes, "two").toString("base64")}`;
const verified = (request: Arrived | undefined, secret = SECRET) =>
  new Webhook(secret).verify(request?.body ?? "", request?.headers as Record<string, string>);
const taskFor = (found: unknown, allowPrivate = ["127.0.0.1"]) =>
  webhookTask({ name: "webhook", endpoint: () => found as never, allowPrivate });
const openServer = () => HttpServer.open((_request, response) => response.end());

test("webhooks: the verifier accepts a request, whose body has the time of the call", async () => {
  await using customers = await openCustomers();
  const { t, deliver, server } = customers;
  const data = { name: "Zoë 🎉", cents: 100 };
  const input = { ...eventFor("ep_1", data), tenant: "acme" };
  const result = await t.run(deliver, input, { id: "a.b", in: "4d", headers: { own: "x" } });
  expect(result).toEqual({ delivered: true, status: 204 });
  const [request] = server.arrived;
  const timestamp = "2030-01-01T00:00:00.000Z";
  expect(verified(request)).toEqual({ type: "invoice.paid", timestamp, data });
  expect(() => verified(request, secretOf(32))).toThrow("No matching signature");
  expect(request).toMatchObject({
    method: "POST",
    headers: { "content-type": "application/json" },
  });
  expect(request?.headers["webhook-id"]).toMatch(/^msg_[\w-]+$/);
});

test("webhooks: each attempt is signed for its own time", async () => {
  await using server = await openServer();
  const task = taskFor({ url: server.url(), secret: SECRET });
  for (const seconds of [1_900_000_000, 1_900_003_600]) {
    using _now = vi.spyOn(Date, "now").mockReturnValue(seconds * 1_000);
    await run(task, eventFor("ep_1"));
    expect(server.arrived.at(-1)?.headers["webhook-timestamp"]).toBe(`${seconds}`);
    expect(verified(server.arrived.at(-1))).toMatchObject({ type: "invoice.paid" });
  }
});

test("webhooks: a list of secrets gives a signature for each", async () => {
  await using server = await openServer();
  const secrets = [secretOf(24), secretOf(64)];
  await runHandler(taskFor({ url: server.url(), secret: [...secrets, null] }), eventFor("ep_1"));
  for (const secret of secrets) expect(verified(server.arrived[0], secret)).toHaveProperty("data");
});

test("webhooks: a user and password in the URL are sent as basic authentication", async () => {
  await using server = await openServer();
  const url = server.url().replace("//", "//ada:p%40ss@");
  await run(taskFor({ url, secret: SECRET }), eventFor("ep_1"));
  expect(server.arrived[0]?.headers.authorization).toBe(`Basic ${btoa("ada:p@ss")}`);
});

test.each<[string, object]>([
  ["is missing", { secret: undefined }],
  ["is missing", { secret: [] }],
  ["is not a string", { secret: Buffer.from(TOKEN) }],
  ["lacks its prefix", { secret: TOKEN }],
  ["lacks its prefix", { secret: [SECRET, TOKEN] }],
  ["is not valid Base64", { secret: `whsec_${TOKEN.repeat(5)}-` }],
  ["has 23 bytes", { secret: secretOf(23) }],
  ["has 65 bytes", { secret: secretOf(65) }],
  ["is a list of 11", { secret: Array(11).fill(SECRET) }],
  ["must be an http or https URL; got none", { url: undefined }],
  ["must be an http or https URL", { url: `${TOKEN}.invalid/${TOKEN}` }],
  ["must be an http or https URL", { url: `${TOKEN}://a.invalid` }],
])("webhooks: a malformed endpoint is the application's fault: %s", async (fault, fields) => {
  await using server = await openServer();
  const task = taskFor({ url: server.url(), secret: SECRET, ...fields });
  const error = await failureOf(run(task, eventFor("ep_1")));
  expect(error.message).toContain(`of endpoint "ep_1" ${fault}`);
  expect(inspect(error)).not.toMatch(/hunter|dHdv|b25l|noAlert|final/);
  expect(server.connections).toBe(0);
});

test("webhooks: no part of a URL or a secret is stored or logged", async () => {
  const lines: unknown[] = [];
  const note = (...line: unknown[]) => void lines.push(line);
  await using customers = await openCustomers({
    retry: { attempts: 2 },
    allowPrivate: ["127.0.0.1"],
    app: { logger: { debug: note, info: note, warn: note, error: note } },
    endpoint: (id): { url: string; secret: string } => {
      const host = { unknown: `${TOKEN}.${NO_HOST}`, private: "[::1]" }[id];
      return { url: customers.server.url(`/${TOKEN}/${id}`, host), secret: SECRET };
    },
    answer({ path, headers }, response) {
      if (path.endsWith("reset")) response.destroy();
      else if (path.endsWith("garbage")) response.socket?.end(`${TOKEN}\r\n\r\n`);
      else if (path.endsWith("moved")) response.writeHead(307, { location: path }).end();
      else response.writeHead(path.endsWith("fine") ? 200 : 404).end(`${headers.host} ${TOKEN}`);
    },
  });
  const { t, deliver, server, failures } = customers;
  const ids = ["fine", "quotes", "reset", "garbage", "moved", "unknown", "private"];
  await deliver.delayMany(ids.map((id) => eventFor(id)));
  await t.skip("1m");
  expect(failures).toHaveLength(6);
  const { entries } = await t.app.checkedStore.range({ start: "a", end: "~" }, { limit: 1_000 });
  const stored = entries.map(({ key, value }) => `${key} ${Buffer.from(value)}`).join("\n");
  const logged = inspect(lines, { depth: null, maxArrayLength: null });
  for (const text of [stored, logged]) {
    expect(text).toContain("returned 404 Not Found.");
    for (const part of [TOKEN, "127.0.0.1", "::1", `:${server.port}/`, SECRET.slice(6, 20)]) {
      expect(text).not.toContain(part);
    }
  }
});

test.each(["127.0.0.1", "localhost"])("webhooks: %s is refused by default", async (host) => {
  await using server = await openServer();
  const found = { url: server.url("/", host), secret: SECRET };
  const task = webhookTask({ name: "webhook", endpoint: () => found });
  const error = await failureOf(run(task, eventFor("ep_1")));
  expect(error).toMatchObject({ code: "HTTP_REFUSED_ADDRESS", final: true, noAlert: true });
  expect(error.message).toContain('allowPrivate: ["localhost"]');
  expect(server.connections).toBe(0);
  expect(await run(taskFor(found, [host]), eventFor("ep_1"))).toHaveProperty("delivered", true);
});

test("webhooks: an invalid proxy is the application's fault", async () => {
  await using server = await openServer();
  vi.stubEnv("http_proxy", "http://[");
  const sent = run(taskFor({ url: server.url(), secret: SECRET }), eventFor("ep_1"));
  const error = await failureOf(sent).finally(() => vi.unstubAllEnvs());
  expect(error.message).toContain("HTTP_PROXY");
  expect(error).not.toHaveProperty("noAlert");
});

test("webhooks: a stopping worker does not blame the endpoint", async () => {
  const attempt = createAttempt();
  await using server = await HttpServer.open(() => attempt.abort("shutdown"));
  const task = taskFor({ url: server.url(), secret: SECRET });
  const error = await failureOf(run(task, eventFor("ep_1"), attempt));
  expect(error).toBe(attempt.context.signal.reason);
  expect(error).not.toHaveProperty("pausesLimit");
});

test("webhooks: a call is checked, also by the user's schema", async () => {
  const input = z.object({ endpoint: z.string(), type: z.string(), data: z.number() });
  const checked = webhookTask({ name: "checked", input, endpoint: () => undefined });
  const typed = webhookTask<WebhookInput<number, "a">>({ name: "typed", endpoint: () => null });
  expectTypeOf(checked.delay).parameter(0).toEqualTypeOf<z.input<typeof input>>();
  expectTypeOf(typed.delay).parameter(0).toEqualTypeOf<WebhookInput<number, "a">>();
  const refusal = async (task: typeof checked | typeof typed, given: object) =>
    (await failureOf(runHandler(task as typeof checked, given as never))).message;
  expect(await refusal(checked, eventFor("ep_1", "1"))).toContain("data: Invalid input");
  expect(await refusal(checked, eventFor("", 1))).toContain("endpoint: must be a string");
  expect(await refusal(typed, { endpoint: { secret: SECRET }, type: 1, payload: {} })).toBe(
    "The input of typed does not match its schema: endpoint: must be a string that is not empty; " +
      "got an object; type: must be a string that is not empty; got 1; data: is missing; pass {}.",
  );
});

test.each<[object, string]>([
  [{ endpoint: `https://a.invalid/${TOKEN}` }, "got a value of type string."],
  [{ url: "https://a.invalid" }, "url"],
  [{ retry: 3 }, "Write retry: { attempts: 3 }"],
  [{ limit: { runing: 1 } }, "runing"],
  [{ allowPrivate: ["localhost:3000"] }, "without ports"],
])("webhooks: the options %o are refused", (options, text) => {
  expect(() => webhookTask({ name: "webhook", endpoint: () => null, ...options })).toThrow(text);
});
