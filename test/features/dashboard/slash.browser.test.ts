import { once } from "node:events";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { expect, test } from "vitest";
import { createApp } from "../../../src/app/app.ts";
import { createDashboard } from "../../../src/dashboard/index.ts";
import { openPage, startBrowser } from "./support.ts";

test("page: it loads once where the server removes the last slash, as Next does", async () => {
  await using app = await createApp({ store: "memory:", logger: false });
  const { node } = createDashboard(app, { authorize: "local" });
  const asked: string[] = [];
  const server = createServer((request, response) => {
    const { url = "" } = request;
    asked.push(url);
    if (url !== "/admin/etask/") return void node(request, response);
    response.writeHead(308, { location: "/admin/etask" }).end();
  }).listen(0, "127.0.0.1");
  await once(server, "listening");
  const browser = await startBrowser();
  try {
    const { port } = server.address() as AddressInfo;
    await using opened = await openPage(browser, `http://127.0.0.1:${port}/admin/etask/`);
    await opened.page.getByRole("heading", { level: 1 }).waitFor();
    await opened.page.getByRole("link", { name: "Queues" }).first().click();
    await opened.page.getByRole("heading", { level: 1, name: "Queues" }).waitFor();
    expect(opened.faults).toEqual([]);
    expect(asked.filter((url) => url === "/admin/etask")).toHaveLength(1);
    expect(asked.filter((url) => !url.startsWith("/admin/etask"))).toEqual([]);
  } finally {
    await browser.close();
    server.closeAllConnections();
    server.close();
  }
});
