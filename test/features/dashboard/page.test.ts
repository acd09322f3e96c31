import { expect, test } from "vitest";
import { serveDashboard } from "./support.ts";

test("dashboard: the page holds nothing of anybody, and may do nothing but what it needs", async () => {
  await using served = await serveDashboard([], { authorize: () => false });
  const page = await fetch(served.url);
  expect(page.headers.get("content-security-policy")).toMatch(
    /^default-src 'none'; script-src 'self' 'sha256-/,
  );
  const text = await page.text();
  const names = [...text.matchAll(/\}(assets\/[\w.-]+)["`]/g)].map(([, name]) => name);
  expect(names).toHaveLength(4);
  for (const name of names) expect((await fetch(`${served.url}${name}`)).status).toBe(200);
  expect((await fetch(`${served.url}assets/..%2findex.js`)).status).toBe(404);
  expect((await fetch(`${served.url}api/overview`)).status).toBe(403);
});
