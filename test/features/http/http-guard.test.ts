/** The guard fails closed where something has replaced undici or its sockets. */
import * as undici from "undici/index.js";
import { expect, test } from "vitest";
import { createAddressGuard, requireConnected } from "../../../src/kinds/http/address-guard.ts";
import { HttpClient } from "../../../src/kinds/http/http-client.ts";
import { httpTask } from "../../../src/kinds/http/index.ts";
import { run } from "../../support/attempt.ts";
import { HttpServer, json } from "./http-server.ts";

const REFUSED = { code: "HTTP_REFUSED_ADDRESS", final: true };

function send(replaced: Partial<typeof undici>, url: string, isTrusted = false) {
  const client = new HttpClient({
    undici: { ...undici, ...replaced },
    guard: createAddressGuard([]),
    trusts: () => isTrusted,
    responseTimeoutMs: 60_000,
    responseBytesMax: 100,
  });
  const request = { method: "GET", url: new URL(url), headers: {}, privateHeaders: {} };
  const { signal } = new AbortController();
  return client.send({ ...request, sign: undefined, body: undefined }, signal);
}

function WithoutConnector(options: undici.EnvHttpProxyAgent.Options) {
  return new undici.EnvHttpProxyAgent({ ...options, connect: {} });
}

test.each<[string, Partial<typeof undici>]>([
  ["dispatchers", { request: ((url: string) => undici.request(url)) as never }],
  ["connectors", { EnvHttpProxyAgent: WithoutConnector as never }],
])("guard: an undici that ignores %s sends nothing", async (_what, replaced) => {
  await using server = await HttpServer.open((_request, response) => json(response, "inside"));
  const refused = { ...REFUSED, message: expect.stringContaining("is not in effect") };
  await expect(send(replaced, server.url("/", "localhost"))).rejects.toMatchObject(refused);
  await expect(send(replaced, server.url(), true)).rejects.toMatchObject(refused);
  expect(server.connections).toBe(0);
});

test("guard: a socket that ignores the lookup carries no request", async () => {
  await using server = await HttpServer.open((_request, response) => json(response, "inside"));
  const buildConnector = (() => undici.buildConnector({})) as never;
  await expect(send({ buildConnector }, server.url("/", "localhost"))).rejects.toMatchObject(
    REFUSED,
  );
  expect(server.arrived).toEqual([]);
});

test("guard: a socket without a known peer is refused, and worth a retry", () => {
  expect(() => requireConnected(createAddressGuard([]), "localhost")).toThrow(
    expect.objectContaining({ code: "HTTP_UNREACHABLE" }),
  );
});

test.each([307, 202])("guard: the Location of a %i may not name a private host", async (status) => {
  await using inner = await HttpServer.open((_request, response) => json(response, "inside"));
  await using server = await HttpServer.open((_request, response) => {
    json(response, null, status, { location: inner.url("/", "localhost"), "retry-after": "0" });
  });
  await expect(run(httpTask({ name: "go", url: server.url() }))).rejects.toMatchObject(REFUSED);
  expect(inner.connections).toBe(0);
});
