/** The dashboard behind a proxy as people set one up, in a real browser. */
import { createServer, request } from "node:http";
import type { AddressInfo } from "node:net";
import { expect, test } from "vitest";
import { openPage, serveDashboard, startBrowser } from "./support.ts";

test("dashboard: a proxy that replaces the host, over plain HTTP, lets people act", async () => {
  await using served = await serveDashboard();
  const { host } = new URL(served.url);
  // What nginx does with `proxy_pass` alone.
  const proxy = createServer((asked, answer) => {
    const { method, url, headers } = asked;
    const passed = request(served.url, { method, path: url, headers: { ...headers, host } });
    asked.pipe(passed);
    passed.on("response", (found) => {
      answer.writeHead(found.statusCode ?? 0, found.headers);
      found.pipe(answer);
    });
    passed.on("error", () => answer.destroy());
    answer.once("close", () => passed.destroy());
  });
  proxy.listen(0, "127.0.0.1");
  await new Promise((resolve) => proxy.once("listening", resolve));
  // Browsers trust this machine's own names, and then say more about a request.
  const browser = await startBrowser(["--host-resolver-rules=MAP tools.example 127.0.0.1"]);
  try {
    const { port } = proxy.address() as AddressInfo;
    const page = `http://tools.example:${port}/admin/etask/#/queue/default`;
    await served.app.tasks.enqueue("x", 1);
    await using watched = await openPage(browser, page);
    await watched.page.getByRole("button", { name: "Pause" }).click();
    await watched.page.getByRole("dialog").getByRole("button", { name: "Pause" }).click();
    await watched.page.getByText("default is paused.").waitFor();
    expect((await served.app.queues.get("default")).paused).toBeDefined();
  } finally {
    await browser.close();
    proxy.closeAllConnections();
    proxy.close();
  }
});
