/** No error of an HTTP task shows the URL's path or query, which may be a webhook's secret. */
import type { ServerResponse } from "node:http";
import { inspect } from "node:util";
import { expect, test } from "vitest";
import { z } from "zod";
import { httpTask, responseError } from "../../../src/kinds/http/index.ts";
import { failureOf, run } from "../../support/attempt.ts";
import { HttpServer, json } from "./http-server.ts";

const PATH = "/hooks/T1/hunter%202?a=1&key=hunter3";

/** The message, the stack, all fields and the causes. */
const everythingIn = (error: unknown) => inspect(error, { depth: null, showHidden: true });

const redirect = (status: number) => (response: ServerResponse) =>
  response.writeHead(status, { location: PATH }).end(`Redirecting to ${PATH}`);
const notFound = (body: string) => (response: ServerResponse) => response.writeHead(404).end(body);

test.each<[string, (response: ServerResponse) => unknown]>([
  ["an error status", notFound("")],
  ["a body that quotes the URL", notFound(`Cannot POST ${PATH}`)],
  ["a body that decodes it", notFound("Cannot POST /hooks/T1/hunter 2")],
  ["a body that escapes it as JSON", notFound(JSON.stringify(PATH).replaceAll("/", "\\/"))],
  ["a body that escapes it as HTML", notFound(PATH.replaceAll("&", "&amp;"))],
  ["a broken connection", (response) => response.destroy()],
  ["an answer that is not HTTP", (response) => response.socket?.end("hello\r\n\r\n")],
  ["too large a body", (response) => json(response, "x".repeat(2_000))],
  ["a body that output rejects", (response) => json(response, "text")],
  ["a binary body", (response) => response.writeHead(200, { "content-type": "a/b" }).end("x")],
  ["a redirect that is not followed", redirect(301)],
  ["too many redirects", redirect(307)],
  ["work that stays pending", redirect(202)],
])("http secrets: after %s, the error shows only the origin", async (_what, answer) => {
  await using server = await HttpServer.open((_request, response) => answer(response));
  const options = { output: z.number(), responseBytesMax: 1_000, poll: { every: 50, max: 50 } };
  const error = await failureOf(run(httpTask({ name: "hook", url: server.url(PATH), ...options })));
  expect(error.message).toContain(`${server.url("")} `);
  expect(everythingIn(error)).not.toContain("hunter");
});

test("http secrets: the rest of a body stays as it is", async () => {
  const body = "<html>No /h here, but see /help.</html>";
  await using server = await HttpServer.open((_request, response) => notFound(body)(response));
  const error = await failureOf(run(httpTask({ name: "hook", url: server.url("/h") })));
  expect(error).toMatchObject({ body: "<html>No /… here, but see /help.</html>" });
});

test("http secrets: responseError shows only the origin", async () => {
  await using server = await HttpServer.open(({ path }, response) => notFound(path)(response));
  const error = await responseError(await fetch(server.url(PATH)));
  expect(error.message).toBe(`${server.url("")} returned 404 Not Found: /…?…`);
  expect(everythingIn(error)).not.toContain("hunter");
});

test.each([
  [`hooks.invalid${PATH}`, "hooks.invalid/…"],
  [`https://ada:hunter@no host${PATH}`, "https://no host/…"],
  [PATH, "/…"],
  ["undefined", "undefined"],
])("http secrets: the invalid URL %s is shown as %s", (url, shown) => {
  expect(() => httpTask({ name: "hook", url })).toThrow(`got "${shown}".`);
});
