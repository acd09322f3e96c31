import { expect, test } from "vitest";
import { createDashboard } from "../../../src/dashboard/index.ts";
import { serveDashboard } from "./support.ts";

test("assets: they are compressed for whoever accepts that, and not sent twice", async () => {
  await using served = await serveDashboard();
  const page = await (await fetch(served.url)).text();
  const url = `${served.url}${/assets\/[\w-]+\.js/.exec(page)?.[0]}`;
  const dashboard = createDashboard(served.app, { authorize: () => "all" });
  const ask = (headers: Record<string, string>) => dashboard.fetch(new Request(url, { headers }));
  const plain = await (await ask({})).text();
  const small = await ask({ "accept-encoding": "br, gzip;q=0.5" });
  expect((await small.arrayBuffer()).byteLength).toBeLessThan(plain.length / 2);
  expect(small.headers.get("vary")).toBe("accept-encoding");
  for (const refused of ["identity", "gzip;q=0, *", "br"]) {
    expect((await ask({ "accept-encoding": refused })).headers.has("content-encoding")).toBe(false);
  }
  const overNode = await fetch(url);
  expect(overNode.headers.get("content-encoding")).toBe("gzip");
  expect(await overNode.text()).toBe(plain);
  const again = await fetch(url, { headers: { "if-none-match": `${small.headers.get("etag")}` } });
  expect(again.status).toBe(304);
});
