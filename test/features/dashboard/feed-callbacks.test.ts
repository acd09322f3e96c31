import { once } from "node:events";
import type { AddressInfo } from "node:net";
import express from "express";
import { expect, onTestFinished, test } from "vitest";
import { z } from "zod";
import { defineTask } from "../../../src/index.ts";
import { serveFeed } from "./served-feed.ts";

const VALUE = { by: "Zoë & co", items: ["a", "b"] };
const FIELDS: [string, string][] = [
  ["by", VALUE.by],
  ["items", "a"],
  ["items", "b"],
];
const schema = z.strictObject({ by: z.string(), items: z.array(z.string()) }).optional();
const json = (value: unknown, type = "application/json") => ({
  body: JSON.stringify(value),
  headers: { "content-type": type },
});

function multipart(fields: readonly [string, string | Blob][]): FormData {
  const form = new FormData();
  for (const [name, value] of fields) form.append(name, value);
  return form;
}

async function serveApproval(timeout = 3_600_000) {
  const token = Promise.withResolvers<string>();
  const approve = defineTask({
    name: "approve",
    async run(_: undefined, ctx) {
      const approval = await ctx.callback("approve", { timeout, schema });
      token.resolve(approval.token);
      return (await approval.result()) ?? "nothing";
    },
  });
  const fed = await serveFeed({ tasks: [approve] });
  const worker = fed.app.createWorker();
  await worker.start();
  const task = await fed.app.tasks.enqueue("approve", undefined);
  const query = `?callback=${await token.promise}`;
  const send = (init: RequestInit, url = fed.url) =>
    fetch(url + query, { method: "POST", ...init });
  return { ...fed, worker, task, send };
}

test.each([
  ["JSON", json(VALUE)],
  ["JSON from curl -d", json(VALUE, "application/x-www-form-urlencoded")],
  ["a form", { body: new URLSearchParams(FIELDS) }],
  ["a multipart form", { body: multipart(FIELDS) }],
])("callback: %s completes it, once", async (_, init) => {
  await using served = await serveApproval();
  expect((await served.send(init)).status).toBe(200);
  const second = await served.send(init);
  expect([second.status, await second.json()]).toMatchObject([410, { reason: "completed" }]);
  expect(await served.task.result()).toEqual(VALUE);
});

test("callback: a form that Express has parsed completes it", async () => {
  await using served = await serveApproval();
  const server = express().use(express.urlencoded(), served.feed.node).listen(0, "127.0.0.1");
  onTestFinished(() => server.close().closeAllConnections());
  await once(server, "listening");
  const { port } = server.address() as AddressInfo;
  await served.send({ body: new URLSearchParams(FIELDS) }, `http://127.0.0.1:${port}/`);
  expect(await served.task.result()).toEqual(VALUE);
});

test("callback: a GET and invalid values leave it open", async () => {
  await using served = await serveApproval();
  const refusals: [RequestInit, number][] = [
    [{ method: "GET" }, 405],
    [{ method: "HEAD" }, 405],
    [{ body: "{" }, 400],
    [{ body: multipart([["by", new Blob(["a"])]]) }, 400],
    [{ ...json(VALUE, "application/x-www-form-urlencoded; charset=klingon"), body: "a=%F6" }, 415],
    [json({ by: 7 }), 422],
    [json("x".repeat(1_500_000)), 413],
  ];
  for (const [init, status] of refusals) expect((await served.send(init)).status).toBe(status);
  const body = new URLSearchParams([...FIELDS, ["<img>", ""]]);
  const page = await served.send({ body, headers: { accept: "text/html" } });
  expect(await page.text()).toMatch(/^<!doctype.*&lt;img>/s);
  await served.send(json(VALUE));
  expect(await served.task.result()).toEqual(VALUE);
});

test("callback: a late or unknown token is gone", async () => {
  await using served = await serveApproval(50);
  expect(await served.task.result()).toBe("nothing");
  expect((await served.send(json(VALUE))).status).toBe(410);
  for (const token of ["", "unknown", "a.b.c"]) {
    expect((await fetch(`${served.url}?callback=${token}`, { method: "POST" })).status).toBe(410);
  }
});

test("callback: without a worker, the value is saved for the next one", async () => {
  await using served = await serveApproval();
  await served.worker.stop();
  expect((await served.send(json(VALUE))).status).toBe(202);
  await served.app.createWorker().start();
  expect(await served.task.result()).toEqual(VALUE);
});
