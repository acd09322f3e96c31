/** Over real HTTP, on this machine. */
import { spawnSync } from "node:child_process";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { expect, test } from "vitest";
import { createApp } from "../../../src/app/app.ts";
import { createProbe, serveProbe } from "../../../src/probe/index.ts";

test("serveProbe: /livez is answered while a handler keeps the process busy", async () => {
  await using app = await createApp({ store: "memory:" });
  await using probe = await serveProbe(app, { port: 0 });
  const paths = ["livez", "livez?busy=1h", "metrics", "readyz", "livez?busy=1s", "livez?busy=x"];
  const urls = paths.map((path) => `${probe.url}/${path}`);
  const ask = `Promise.all(${JSON.stringify(urls)}.map(async (url, index) => {
    if (index > 3) await new Promise((resolve) => setTimeout(resolve, 1_500));
    const response = await fetch(url);
    return response.status + " " + (await response.text()).slice(0, 50);
  })).then((answers) => console.log(JSON.stringify(answers)));`;
  // Nothing else runs here until the other program has ended.
  const { stdout } = spawnSync(process.execPath, ["-e", ask], { encoding: "utf8" });
  expect(JSON.parse(stdout)).toEqual([
    "200 ok\n",
    "200 ok\n",
    "200 # A handler has blocked the event loop.\n",
    "503 A handler has blocked the event loop.\n",
    expect.stringMatching(/^503 A handler has blocked the event loop for \d+ s\.\n$/),
    expect.stringMatching(/^400 busy must be a duration/),
  ]);
  const metrics = await fetch(`${probe.url}/metrics`);
  expect(metrics.headers.get("content-type")).toBe("text/plain; version=0.0.4; charset=utf-8");
  expect(await metrics.text()).toContain("etask_worker_slots 0");
  const posted = await fetch(`${probe.url}/livez`, { method: "POST" });
  expect([posted.status, await posted.text()]).toEqual([405, "Only GET and HEAD are allowed.\n"]);
  await probe.stop();
  await expect(fetch(`${probe.url}/livez`)).rejects.toThrow();
});

test("serveProbe: a port that is taken, and an address that is none, are said", async () => {
  await using app = await createApp({ store: "memory:" });
  await using first = await serveProbe(app, { port: 0 });
  const port = Number(new URL(first.url).port);
  await expect(serveProbe(app, { port })).rejects.toThrow(
    `The probe cannot listen on 127.0.0.1, port ${port}: the port is already in use; choose ` +
      "another one.",
  );
  await expect(serveProbe(app, { port: 70_000 })).rejects.toThrow("port must be a whole number");
  await expect(serveProbe(app, { host: "", port: 0 })).rejects.toThrow("host must be a string");
});

test("createProbe: it answers under any path of a server that there is", async () => {
  await using app = await createApp({ store: "memory:" });
  using probe = createProbe(app);
  const server = createServer(probe.node).listen(0, "127.0.0.1");
  await new Promise((resolve) => server.once("listening", resolve));
  const url = `http://127.0.0.1:${(server.address() as AddressInfo).port}/any/path`;
  expect(await (await fetch(`${url}/readyz`)).text()).toBe("ok\n");
  expect((await fetch(`${url}/livez`, { method: "HEAD" })).status).toBe(200);
  server.close();
  server.closeAllConnections();
  const scale = await probe.fetch(new Request("http://any/path/scale?queue=mail"));
  expect(await scale.json()).toMatchObject({ queue: "mail", tasks: 0 });
  expect((await probe.fetch(new Request("http://any/x", { method: "PUT" }))).status).toBe(405);
});
