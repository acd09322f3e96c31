import { once } from "node:events";
import { createServer, type Server } from "node:http";
import type { AddressInfo } from "node:net";
import { afterEach, expect, test, vi } from "vitest";
import { postTo } from "../../../src/app/alerts/webhook.ts";
import { systemClock } from "../../../src/base/time/clock.ts";
import { httpTask } from "../../../src/kinds/http/index.ts";
import { failureOf, run } from "../../support/attempt.ts";
import { HttpServer, json, NO_HOST } from "./http-server.ts";

afterEach(() => {
  vi.unstubAllEnvs();
});

/** A proxy that answers plain requests itself, and notes what it was asked for. */
async function openProxy(): Promise<
  AsyncDisposable & { readonly asked: string[]; readonly url: string; readonly server: Server }
> {
  const asked: string[] = [];
  const server = createServer((request, response) => {
    asked.push(`${request.method} ${request.url}`);
    json(response, "by the proxy");
  });
  server.on("connect", (request, socket) => {
    asked.push(`${request.method} ${request.url}`);
    socket.end("HTTP/1.1 403 Forbidden\r\n\r\n");
  });
  server.listen(0, "127.0.0.1");
  await once(server, "listening");
  const { port } = server.address() as AddressInfo;
  return {
    asked,
    server,
    url: `http://127.0.0.1:${port}`,
    [Symbol.asyncDispose]: async () => {
      server.closeAllConnections();
      server.close();
      await once(server, "close");
    },
  };
}

test("proxy: alerts use it too, and their failures do not show the URL", async () => {
  await using proxy = await openProxy();
  // Only the head of the answer is awaited.
  await using hook = await HttpServer.open((_request, response) => {
    response.writeHead(429, { "retry-after-ms": "1500" }).write("slow down");
  });
  const post = (url: string) => postTo(url, "{}", systemClock);
  const secure = hook.url().replace("http:", "https:");
  vi.stubEnv("http_proxy", proxy.url);
  vi.stubEnv("https_proxy", proxy.url);
  vi.stubEnv("no_proxy", "");
  expect(await post(hook.url())).toBeUndefined();
  expect(await post(secure)).toEqual({ reason: "Proxy response (403)" });
  expect(proxy.asked).toEqual([`POST ${hook.url()}`, `CONNECT ${new URL(secure).host}`]);
  vi.stubEnv("no_proxy", "127.0.0.0/8");
  expect(await post(hook.url())).toEqual({ reason: "status 429", waitMs: 1_500 });
  vi.stubEnv("https_proxy", "http://me:SECRET@");
  expect((await post(secure))?.reason).toMatch(/^The variable HTTPS_PROXY(?!.*SECRET)/);
});

test("proxy: HTTP_PROXY is asked, also for names that only it can resolve", async () => {
  await using proxy = await openProxy();
  vi.stubEnv("HTTP_PROXY", proxy.url);
  vi.stubEnv("NO_PROXY", "");
  const url = `http://${NO_HOST}/orders`;
  expect(await run(httpTask({ name: "fixed", url }), 1)).toBe("by the proxy");
  expect(await run(httpTask({ name: "computed", url: () => url }), 1)).toBe("by the proxy");
  expect(proxy.asked).toEqual([`POST ${url}`, `POST ${url}`]);
});

test("proxy: https goes through a tunnel, and a refusal of the proxy is unreachable", async () => {
  await using proxy = await openProxy();
  vi.stubEnv("HTTPS_PROXY", proxy.url);
  vi.stubEnv("NO_PROXY", "");
  const error = await failureOf(run(httpTask({ name: "fixed", url: `https://${NO_HOST}/` })));
  expect(error.code).toBe("HTTP_UNREACHABLE");
  expect(proxy.asked).toEqual([`CONNECT ${NO_HOST}:443`]);
});

test("proxy: what NO_PROXY names is asked directly, and guarded", async () => {
  await using proxy = await openProxy();
  await using server = await HttpServer.open((_request, response) => json(response, "directly"));
  vi.stubEnv("HTTP_PROXY", proxy.url);
  vi.stubEnv("NO_PROXY", "localhost,127.0.0.1");
  expect(await run(httpTask({ name: "fixed", url: server.url() }))).toBe("directly");
  const computed = httpTask({ name: "computed", url: () => server.url("/", "localhost") });
  await expect(run(computed)).rejects.toMatchObject({ code: "HTTP_REFUSED_ADDRESS" });
  expect(proxy.asked).toEqual([]);
});

test.each([
  ["a host and port", (port: string) => `127.0.0.1:${port}`],
  ["a name and port", (port: string) => `localhost:${port}`],
  ["a user as well", (port: string) => `me:secret@127.0.0.1:${port}`],
])("proxy: HTTP_PROXY may be %s without http://", async (_what, value) => {
  await using proxy = await openProxy();
  vi.stubEnv("HTTP_PROXY", value(new URL(proxy.url).port));
  vi.stubEnv("NO_PROXY", "");
  expect(await run(httpTask({ name: "fixed", url: `http://${NO_HOST}/` }))).toBe("by the proxy");
});

test("proxy: HTTP_PROXY that is none is named, and its value is not shown", async () => {
  vi.stubEnv("HTTP_PROXY", "http://me:secret@[proxy");
  const error = await failureOf(run(httpTask({ name: "fixed", url: `http://${NO_HOST}/` })));
  expect(error.code).toBe("HTTP_UNREACHABLE");
  expect(error.message).toMatch(/^The variable HTTP_PROXY .* must name a proxy, such as http:/);
  expect(error.message).not.toContain("secret");
});

test.each(["10.0.0.0/8, 127.0.0.0/31", "::1 127.0.0.1", "127.0.0.1/32,300.0.0.0/8,10.0.0.0/99"])(
  "proxy: NO_PROXY=%s spares addresses in these networks, which stay guarded",
  async (value) => {
    await using proxy = await openProxy();
    await using server = await HttpServer.open((_request, response) => json(response, "directly"));
    vi.stubEnv("HTTP_PROXY", proxy.url);
    vi.stubEnv("NO_PROXY", value);
    expect(await run(httpTask({ name: "fixed", url: server.url() }))).toBe("directly");
    const other = httpTask({ name: "other", url: server.url("/", "localhost") });
    expect(await run(other)).toBe("by the proxy");
    const computed = httpTask({ name: "computed", url: () => server.url() });
    await expect(run(computed)).rejects.toMatchObject({ code: "HTTP_REFUSED_ADDRESS" });
    expect(proxy.asked).toEqual([`POST ${server.url("/", "localhost")}`]);
  },
);

test("proxy: an address outside of the networks in NO_PROXY is not spared", async () => {
  await using proxy = await openProxy();
  await using server = await HttpServer.open((_request, response) => json(response, "directly"));
  vi.stubEnv("HTTP_PROXY", proxy.url);
  vi.stubEnv("NO_PROXY", "127.0.0.2/31");
  expect(await run(httpTask({ name: "fixed", url: server.url() }))).toBe("by the proxy");
});

test("proxy: NO_PROXY may hold IPv6 addresses", async () => {
  await using proxy = await openProxy();
  vi.stubEnv("HTTP_PROXY", proxy.url);
  vi.stubEnv("NO_PROXY", "localhost,::ffff:7f00:1");
  await using server = await HttpServer.open((_request, response) => json(response, "directly"));
  const task = httpTask({ name: "fixed", url: server.url("/", "[::ffff:7f00:1]") });
  // Some hosts have no IPv6 at all.
  expect(["directly", "HTTP_UNREACHABLE"]).toContain(await run(task).catch(({ code }) => code));
  expect(proxy.asked).toEqual([]);
});

test("proxy: a private address in a computed URL is refused before the proxy is asked", async () => {
  await using proxy = await openProxy();
  vi.stubEnv("HTTP_PROXY", proxy.url);
  vi.stubEnv("NO_PROXY", "");
  const computed = httpTask({ name: "computed", url: () => `${proxy.url}/private` });
  await expect(run(computed)).rejects.toMatchObject({ code: "HTTP_REFUSED_ADDRESS" });
  expect(proxy.asked).toEqual([]);
});

test("proxy: one that wants a password is unreachable", async () => {
  await using proxy = await openProxy();
  proxy.server.removeAllListeners("request");
  proxy.server.on("request", (_request, response) => response.writeHead(407).end());
  vi.stubEnv("HTTP_PROXY", proxy.url);
  vi.stubEnv("NO_PROXY", "");
  const error = await failureOf(run(httpTask({ name: "fixed", url: `http://${NO_HOST}/` })));
  expect(error.message).toContain("407");
});

test("proxy: without one in the environment the target itself is asked", async () => {
  for (const name of ["HTTP_PROXY", "http_proxy"]) vi.stubEnv(name, "");
  await using server = await HttpServer.open((_request, response) => json(response, "directly"));
  expect(await run(httpTask({ name: "fixed", url: server.url() }))).toBe("directly");
});
