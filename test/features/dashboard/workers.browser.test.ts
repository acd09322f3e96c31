/** Which worker is slow, which one died, and what became of its tasks, in a real browser. */
import axe from "axe-core";
import type { Browser } from "playwright-core";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { MINUTE_MS } from "../../../src/base/time/minute.ts";
import { rpcTask, serveAgent } from "../../../src/kinds/rpc/index.ts";
import { put } from "../../../src/store/part.ts";
import { minuteStatKey } from "../../../src/task/keys/stat-keys.ts";
import { encodeRecord } from "../../../src/task/records/records.ts";
import { Statistics } from "../../../src/task/records/statistics.ts";
import { LONG_LEASE_MS } from "../../support/leases.ts";
import { dropSessions } from "../../support/sessions.ts";
import { defineHeldTask } from "../../support/tasks.ts";
import { JUDGE, openPage, serveDashboard, startBrowser } from "./support.ts";

/** What the worker would have written after the last minute. */
function minuteOf(worker: string | undefined, ranMs: number) {
  const statistics = new Statistics();
  for (let n = 0; n < 30; n += 1) {
    statistics.note({ queue: "default", name: "resize", ranMs }, n === 0 ? "failed" : "succeeded");
  }
  const key = minuteStatKey(Date.now() - MINUTE_MS, worker ?? "");
  return put(key, encodeRecord({ kinds: statistics.kinds }));
}

describe("workers", () => {
  let browser: Browser;
  beforeAll(async () => {
    browser = await startBrowser();
  });
  afterAll(() => browser.close());

  test("a queue with only scheduled tasks and no worker is not shown as active", async () => {
    await using served = await serveDashboard();
    await served.app.tasks.enqueue("remind", null, { queue: "mail", in: "1h" });
    await using watched = await openPage(browser, `${served.url}#/queues`);
    const { page } = watched;
    const state = page.getByRole("row", { name: /^mail/ }).locator(".state");
    expect(await state.textContent()).toBe("no worker");
    expect(await state.getAttribute("class")).not.toContain("succeeded");
    await page.getByRole("link", { name: "mail", exact: true }).click();
    await page.getByText("its scheduled tasks will not start when they are due").waitFor();
  });

  test("the page of a node shows its calls, waiting tasks and permits", async () => {
    const limit = { across: "disks", running: 2 };
    const format = rpcTask<string>({
      name: "format",
      agent: (node) => node,
      method: "format",
      limit,
    });
    await using served = await serveDashboard([format]);
    const { app } = served;
    const end = Promise.withResolvers<void>();
    const methods = { format: () => end.promise };
    await using _agent = await serveAgent({
      store: app.store,
      leaseTtl: LONG_LEASE_MS,
      name: "node-1",
      methods,
      drain: 0,
    });
    await app.createWorker({ drain: 0 }).start();
    await format.delay("node-1", { id: "sda" });
    await format.delay("node-1", { id: "sdb", in: "1h" });
    await format.delay("node-2", { id: "sdc", in: "1h" });
    await using watched = await openPage(browser, `${served.url}#/nodes`);
    const { page } = watched;
    await page.getByRole("link", { name: "node-1" }).click();
    for (const name of [/sda format .*running running/, /sdb format 5 until/, /sda disks/]) {
      await page.getByRole("row", { name }).waitFor();
    }
    await page.evaluate(axe.source);
    expect(await page.evaluate(JUDGE)).toEqual({ violations: [], tooWide: 0 });
    end.resolve();
    await page.getByRole("link", { name: "All tasks of this node" }).click();
    expect(await page.getByRole("searchbox", { name: /^Node$/ }).inputValue()).toBe("node-1");
    await page.getByRole("row", { name: /sdb/ }).waitFor();
    expect(await page.getByRole("row", { name: /sdc/ }).count()).toBe(0);
    expect(watched.faults).toEqual([]);
  });

  test("the slow one stands out, and a lost one leaves its name and its tasks", async () => {
    const { task, calls } = defineHeldTask<number>("resize");
    await using served = await serveDashboard([task]);
    const { app } = served;
    const [slow, quick] = ["media-1", "media-2"].map((name) =>
      app.createWorker({ name, drain: 0, concurrency: 1 }),
    );
    await slow?.start();
    await task.delay(1);
    await expect.poll(() => calls.length).toBe(1);
    await quick?.start();
    const writes = [minuteOf(slow?.id, 800), minuteOf(quick?.id, 100)];
    await app.store.commit([{ guards: [], writes }]);
    await using watched = await openPage(browser, `${served.url}#/workers`);
    const { page } = watched;
    await page
      .getByRole("row", { name: /media-1 .*1 \/ 1.*resize.*800 ms.*8\.0× others/ })
      .waitFor();
    await page.getByRole("row", { name: /media-2 .*0 \/ 1.*nothing.*100 ms 1/ }).waitFor();
    await page.getByRole("link", { name: "media-1" }).click();
    await page.getByRole("row", { name: /resize 30 800 ms 100 ms 1 0/ }).waitFor();
    await dropSessions(app, slow?.id);
    await page.getByText(/^Lost .* with 1 task\./).waitFor();
    await page.getByRole("link", { name: "Overview" }).click();
    await page.getByText(/^Worker media-1 was lost .* with 1 task\.$/).click();
    const lost = page.getByRole("region", { name: "Lost workers" });
    await lost.getByRole("row", { name: /media-1 .* resize .*running/ }).waitFor();
    await page.evaluate(axe.source);
    expect(await page.evaluate(JUDGE)).toEqual({ violations: [], tooWide: 0 });
    for (const { end } of calls) end.resolve("done");
    await lost.getByRole("row", { name: /media-1 .* resize .*succeeded/ }).waitFor();
    expect(watched.faults).toEqual([]);
  });
});
