import { once } from "node:events";
import type { AddressInfo } from "node:net";
import { brotliCompressSync, deflateRawSync, deflateSync, gzipSync } from "node:zlib";
import express, { type RequestHandler } from "express";
import fastify from "fastify";
import { expect, onTestFinished, test } from "vitest";
import { serveNode } from "../../../src/dashboard/node-adapter.ts";
import { restoreBody } from "../../../src/dashboard/parsed-body.ts";
import { refusedWith } from "../../../src/dashboard/refusal.ts";
import { readBody, readFormOrJson } from "../../../src/dashboard/request-body.ts";
import { jsonErrorOf } from "../../support/json-error.ts";

const JSON_TYPE = "application/json";
const FORM = "application/x-www-form-urlencoded";
const PARTS = "multipart/form-data; boundary=b";
const LATIN1_PART = "\r\nContent-Type: text/plain; charset=ISO-8859-1";
const CITY = { city: "Köln" };
const TEXT = JSON.stringify(CITY);
const ID = "820982911946154508";

type Sent = [type: string, body: string | Buffer, encoding?: string];

const latin1 = (text: string) => Buffer.from(text, "latin1");
const utf16 = (text: string) => Buffer.from(text, "utf16le");
const part = (name: string, value: string, head = "") =>
  `--b\r\nContent-Disposition: form-data; name="${name}"${head}\r\n\r\n${value}\r\n`;
const post = (...[type, body, encoding]: Sent) => ({
  method: "POST",
  headers: { "content-type": type, ...(encoding && { "content-encoding": encoding }) },
  body,
});
const requestOf = (sent: Sent) => new Request("http://localhost/", post(...sent));
const outcomeOf = (request: Request) =>
  readFormOrJson(request).then((value) => ({ value }), refusedWith);
const answer = async (request: Request) => Response.json(await outcomeOf(request));

test.each<[string, Sent, unknown]>([
  ["gzip", [JSON_TYPE, gzipSync(TEXT), "GZIP"], CITY],
  ["x-gzip", [JSON_TYPE, gzipSync(TEXT), "x-gzip"], CITY],
  ["deflate", [JSON_TYPE, deflateSync(TEXT), "deflate"], CITY],
  ["br", [JSON_TYPE, brotliCompressSync(TEXT), "br"], CITY],
  ["nothing, as gzip", [JSON_TYPE, "", "gzip"], undefined],
  ["a form from echo", [FORM, "a=1%0A\r\n"], { a: "1\n" }],
  ["an empty form", [FORM, ""], {}],
  ["UTF-8 labelled as utf8mb4", [`${JSON_TYPE}; charset=utf8mb4`, TEXT], CITY],
  ["UTF-8 labelled as UTF-16", [`${JSON_TYPE}; charset=utf-16`, TEXT], CITY],
  ["UTF-8 labelled as EUC-JP", [`${JSON_TYPE}; charset=euc-jp`, '"€"'], "€"],
  ["a form in UTF-8 labelled as binary", [`${FORM}; charset=binary`, "city=K%C3%B6ln"], CITY],
  ["a byte-order mark", ["application/vnd.api+json", `\ufeff${TEXT}`], CITY],
  ["UTF-8 labelled as Latin-1", [`${JSON_TYPE}; charset=iso-8859-1`, TEXT], CITY],
  ["escapes", [`${FORM}; charset=windows-1252`, "%F6=%80+%2B=%&b"], { ö: "€ +=%", b: "" }],
  ["Shift_JIS", [`${FORM}; Charset="Shift_JIS"`, "a=%83e"], { a: "テ" }],
  ["parts", [`${PARTS}; charset=latin1`, latin1(`${part("city", "Köln")}--b--`)], CITY],
  ["a field named charset", [FORM, "charset=x&city=K%C3%B6ln"], { charset: "x", ...CITY }],
  ["ids", [JSON_TYPE, `[{"a":[-${ID}]},"x ${ID}",7]`], [{ a: [`-${ID}`] }, `x ${ID}`, 7]],
])("body: %s is read", async (_, sent, value) => {
  expect(await outcomeOf(requestOf(sent))).toEqual({ value });
});

test.each<[Sent, number, string]>([
  [[JSON_TYPE, gzipSync(Buffer.alloc(2 * 1_048_576 + 1)), "gzip"], 413, "once decompressed"],
  [[JSON_TYPE, gzipSync(TEXT).subarray(0, -9), "gzip"], 400, "not valid gzip"],
  [[JSON_TYPE, gzipSync(TEXT), "compress"], 415, "Content-Encoding"],
  [[JSON_TYPE, gzipSync(TEXT), "gzip, gzip, gzip"], 415, "Content-Encoding"],
  [[`${FORM}; charset=klingon`, "a=%F6"], 415, "klingon"],
  [[FORM, "city=K%F6ln"], 400, "not valid UTF-8"],
  [[PARTS, latin1(`${part("city", "Köln")}--b--`)], 400, "not valid UTF-8"],
  [[PARTS, latin1(`${part("city", "Köln", LATIN1_PART)}--b--`)], 400, "not valid UTF-8"],
  [[`${FORM}; charset=shift_jis`, "a=%83"], 400, "not valid SHIFT_JIS"],
  [[FORM, utf16("\ufeffa=1")], 400, "not valid UTF-8"],
  [[`${JSON_TYPE}; charset=latin1`, latin1(TEXT)], 400, "not valid UTF-8"],
  [[JSON_TYPE, utf16(`\ufeff${TEXT}`)], 400, "not valid UTF-8"],
  [[JSON_TYPE, TEXT, "gzip"], 400, "not valid gzip"],
  [[JSON_TYPE, deflateRawSync(TEXT), "deflate"], 400, "not valid deflate"],
  [[JSON_TYPE, '{"a":1,}'], 400, jsonErrorOf('{"a":1,}')],
  [[FORM, "a&".repeat(50_001)], 413, "fields"],
])("body: refusal %# names its cause", async (sent, status, cause) => {
  const body = { message: expect.stringContaining(cause) };
  expect(await outcomeOf(requestOf(sent))).toMatchObject({ status, body });
});

test("body: the API reads the same encodings, and refuses an inexact number", async () => {
  const read = (text: string) =>
    readBody(requestOf([JSON_TYPE, gzipSync(text), "gzip"]), [], 262_144);
  expect(await read(`\ufeff${TEXT}`)).toEqual(CITY);
  await expect(read(`[${ID}]`)).rejects.toThrow("would lose precision");
});

async function behind(...parsers: RequestHandler[]) {
  const server = express()
    .use(...parsers, (request, response) => serveNode(answer, request, response))
    .listen(0, "127.0.0.1");
  onTestFinished(() => server.close().closeAllConnections());
  await once(server, "listening");
  const url = `http://127.0.0.1:${(server.address() as AddressInfo).port}/`;
  return async (...sent: Sent) => (await fetch(url, post(...sent))).json();
}

test.each([
  ["json and urlencoded", [express.json(), express.urlencoded()]],
  ["raw", [express.raw({ type: "*/*" })]],
  ["text", [express.text({ type: "*/*" })]],
])("body: behind Express's %s, nothing is decoded twice", async (_, parsers) => {
  const send = await behind(...parsers);
  expect([await send(FORM, ""), await send(JSON_TYPE, "")]).toEqual([{ value: {} }, {}]);
  expect(await send(JSON_TYPE, gzipSync(TEXT), "gzip")).toEqual({ value: CITY });
  expect(await send(`${FORM}; charset=iso-8859-1`, "city=K%F6ln")).toEqual({ value: CITY });
});

test("body: bytes that Express has decompressed may have come without a length", () => {
  const headers = new Headers({ "content-encoding": "gzip" });
  restoreBody(Buffer.from(TEXT), undefined, headers);
  expect(headers.has("content-encoding")).toBe(false);
});

test("body: an id that a parser has rounded is refused, or taken from rawBody", async () => {
  const send = await behind(express.json());
  const refused = { status: 400, body: { message: expect.stringContaining("rounded") } };
  for (const id of [ID, `-${ID}${ID}`, "1e400"]) {
    expect(await send(JSON_TYPE, `[${id}]`)).toMatchObject(refused);
  }
  expect(JSON.stringify(await send(JSON_TYPE, `[${ID}]`))).toContain("express.json({ verify:");
  expect(await send(JSON_TYPE, "[6.022e23]")).toEqual({ value: [6.022e23] });
  const keeping = await behind(
    express.json({ verify: (request, _, rawBody) => void Object.assign(request, { rawBody }) }),
  );
  expect(await keeping(JSON_TYPE, gzipSync(`[${ID}]`), "gzip")).toEqual({ value: [ID] });
});

test("body: the manual's parser for Fastify keeps an id", async () => {
  const server = fastify({ forceCloseConnections: true });
  onTestFinished(() => server.close());
  server.register(async (scope) => {
    scope.removeAllContentTypeParsers();
    scope.addContentTypeParser("*", (_request, _body, done) => done(null));
    scope.all("/", (request, reply) => serveNode(answer, request, reply));
  });
  const url = await server.listen({ port: 0, host: "127.0.0.1" });
  const send = async (...sent: Sent) => (await fetch(url, post(...sent))).json();
  expect(await send(JSON_TYPE, gzipSync(`[${ID}]`), "gzip")).toEqual({ value: [ID] });
  expect(await send(FORM, "city=K%C3%B6ln")).toEqual({ value: CITY });
  expect(await send(JSON_TYPE, "")).toEqual({});
});

test("body: bytes that Fastify has read are still compressed", async () => {
  const server = fastify({ forceCloseConnections: true });
  onTestFinished(() => server.close());
  server.addContentTypeParser(JSON_TYPE, { parseAs: "buffer" }, (_, body, done) =>
    done(null, body),
  );
  server.post("/", (request, reply) => serveNode(answer, request, reply));
  const url = await server.listen({ port: 0, host: "127.0.0.1" });
  const response = await fetch(url, post(JSON_TYPE, gzipSync(`[${ID}]`), "gzip"));
  expect(await response.json()).toEqual({ value: [ID] });
  const body = new Blob([gzipSync(`[${ID}]`)]).stream();
  const chunked = { ...post(JSON_TYPE, "", "gzip"), body, duplex: "half" } as RequestInit;
  expect(await (await fetch(url, chunked)).json()).toEqual({ value: [ID] });
});
