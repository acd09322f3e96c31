import { gzipSync } from "node:zlib";
import { expect, test } from "vitest";
import { readFormOrJson } from "../../../src/dashboard/request-body.ts";
import { httpTask } from "../../../src/kinds/http/index.ts";
import { run } from "../../support/attempt.ts";
import { HttpServer } from "./http-server.ts";

const JSON_TYPE = "application/json";
const CITY = '"Köln"';
const xml = (charset: string) => `<?xml version="1.0" encoding="${charset}"?><a>Köln</a>`;

async function resultOf(headers: Record<string, string>, body: Buffer | string) {
  await using server = await HttpServer.open((_request, response) => {
    response.writeHead(200, headers).end(body);
  });
  return await run(httpTask({ name: "read", url: server.url() }));
}

test.each<[string, string, Buffer | string]>([
  [JSON_TYPE, "aws-chunked", CITY],
  [JSON_TYPE, "gzip,aws-chunked", gzipSync(CITY)],
  [`${JSON_TYPE}; charset=utf-16`, "identity", CITY],
])("body: %s in %s is read alike in a response and a request", async (type, encoding, body) => {
  const headers = { "content-type": type, "content-encoding": encoding };
  expect(await resultOf(headers, body)).toBe("Köln");
  const request = new Request("http://localhost/", { method: "POST", headers, body });
  expect(await readFormOrJson(request)).toBe("Köln");
});

test.each<[string, string, BufferEncoding]>([
  ["application/rss+xml", xml("ISO-8859-1"), "utf8"],
  ["application/xml", xml("utf-16"), "utf8"],
  ["application/xml; charset=latin1", xml("Shift_JIS"), "latin1"],
  ["text/plain; charset=utf-16", "你好", "utf16le"],
])("body: %s with %s in %s keeps its letters", async (type, text, sent) => {
  expect(await resultOf({ "content-type": type }, Buffer.from(text, sent))).toBe(text);
});

test.each([
  ["application/xml", xml("ISO-8859-1")],
  ["text/html", "<html><meta charset=iso-8859-1>Köln"],
  ["text/plain", "Köln"],
])("body: %s is read in the charset of its header, and succeeds", async (type, text) => {
  const result = await resultOf({ "content-type": type }, Buffer.from(text, "latin1"));
  expect(result).toBe(text.replace("ö", "\ufffd"));
});

test("body: a byte-order mark precedes the header's charset", async () => {
  const text = xml("Shift_JIS");
  expect(await resultOf({ "content-type": "text/xml; charset=latin1" }, `\ufeff${text}`)).toBe(
    text,
  );
  const wide = Buffer.from(`\ufeff${text}`, "utf16le");
  expect(await resultOf({ "content-type": "text/xml" }, wide)).toBe(text);
});

test("body: a tab after null in a response means nothing", async () => {
  expect(await resultOf({ "content-type": JSON_TYPE }, "[null\t]")).toEqual([null]);
});

test("body: Infinity is refused, instead of being sent as null", async () => {
  await using server = await HttpServer.open((_request, response) => response.end());
  const post = httpTask({ name: "post", method: "POST", url: server.url() });
  const message = expect.stringContaining("body.quota cannot be stored as JSON: it is Infinity");
  await expect(run(post, { quota: 1 / 0 })).rejects.toMatchObject({ code: "NOT_JSON", message });
});
