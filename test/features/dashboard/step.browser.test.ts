/** The details of a step, and who may see them. */
import axe from "axe-core";
import { expect, test } from "vitest";
import { createClient, type TreeAnswer } from "../../../src/client/index.ts";
import type { DashboardOptions } from "../../../src/dashboard/index.ts";
import { defineSignal, defineTask, FinalError } from "../../../src/index.ts";
import { goTo, JUDGE, openPage, serveDashboard, startBrowser } from "./support.ts";

async function serveOrder(options: Partial<DashboardOptions> = {}) {
  const retry = { attempts: 3, backoff: "constant", delay: 30 } as const;
  const third = ({ attempt }: { attempt: number }) =>
    attempt < 3 ? Promise.reject(new Error("secret <b>error</b>")) : "secret result";
  const approved = defineSignal<string>("approved");
  const charge = defineTask({ name: "charge", retry, run: (_: string, ctx) => third(ctx) });
  const order = defineTask({
    name: "order",
    async run(_: string, ctx) {
      await ctx.waitFor(approved);
      await ctx.step("address", third, { retry });
      await ctx.callback("review");
      await ctx.run(charge, "secret card");
    },
  });
  const served = await serveDashboard([order, charge], options);
  const handle = await order.delay("secret input", { id: "o" });
  await handle.signal(approved, "secret signal", { by: "sales", reason: "by phone" });
  await served.app.createWorker().start();
  await handle.result();
  const get = async (path: string) => (await fetch(`${served.url}api/${path}`)).text();
  const { steps } = JSON.parse(await get("tree?id=o")) as TreeAnswer;
  const step = (name: string) => {
    const found = steps.find((each) => each.name === name);
    expect(found).toBeDefined();
    return get(`step?id=o&name=${name}&endedAt=${Date.parse(found?.endedAt ?? "")}`);
  };
  return { ...served, get, step };
}

test("step: a click shows its tries and data, and a retry from it is recorded", async () => {
  await using served = await serveOrder({
    authorize: () => ({ rights: ["read", "payloads", "retry"], user: "on-call" }),
  });
  // Its seed would let a viewer complete the callback.
  expect(await served.step("review:token")).toBe("{}");
  await using browser = await startBrowser();
  await using watched = await openPage(browser, served.url, { width: 360, colorScheme: "dark" });
  const { page, faults } = watched;
  await goTo(page, "task/o?steps=timeline");
  const details = page.getByRole("region", { name: "Step details" });
  for (const [name, text] of Object.entries({
    approved: "signal",
    charge: "card",
    address: "result",
  })) {
    await page.getByRole("row", { name }).getByRole("button").click();
    await details.getByRole("heading", { name }).waitFor();
    await details.getByText(`secret ${text}`).waitFor();
  }
  expect(await details.textContent()).toMatch(/try 1 failed.*<b>error.*pause.*try 3 succeeded/);
  expect(await page.locator(".track .failed").count()).toBe(4);
  await page.evaluate(axe.source);
  expect(await page.evaluate(JUDGE)).toEqual({ violations: [], tooWide: 0 });
  await details.getByRole("button", { name: "Retry from address" }).click();
  await page
    .getByRole("dialog")
    .getByRole("button", { name: /^Retry/ })
    .click();
  await page.getByText("retry (from address) by on-call").waitFor();
  await page.getByText("signal (approved) by sales: by phone").waitFor();
  expect(faults).toEqual([]);
});

test.each<[string, Partial<DashboardOptions>, boolean]>([
  ["without the right", { authorize: () => ["read"] }, true],
  [
    "with redact",
    {
      redact: (task) => ({
        ...task,
        input: 0,
        result: undefined,
        error: undefined,
        cancel: undefined,
      }),
    },
    false,
  ],
])("step: %s, no try or result shows a payload", async (_, options, showsReason) => {
  await using served = await serveOrder(options);
  const { get, step, url } = served;
  const whole = createClient({ url }).call("tasks.tree", { id: "o" }).then(JSON.stringify, String);
  const all = await Promise.all([get("tree?id=o"), whole, step("address"), step("approved")]);
  expect(all[0]).toContain('"tries"');
  expect(all.join()).not.toContain("secret");
  expect((await get("task?id=o")).includes("by phone")).toBe(showsReason);
});

test("actions: a request for many tasks records its user, and no other", async () => {
  await using served = await serveOrder({
    authorize: () => ({ rights: ["read", "retry"], user: "on-call" }),
  });
  const retry = (change: object) =>
    createClient({ url: served.url }).call("tasks.retryMany", {
      filter: { state: "succeeded" },
      change,
    });
  await expect(retry({ by: "sales" })).rejects.toThrow("recorded as on-call");
  await expect(retry({ priority: 1 })).rejects.toThrow('"edit"');
  await retry({ reason: "fixed" });
  const { actions } = await served.app.tasks.actions("o");
  expect(actions.at(-1)).toMatchObject({ action: "retry", by: "on-call", reason: "fixed" });
});

test("steps: a loop is folded around its failed and waiting steps, and unfolds", async () => {
  const send = defineTask({ name: "send", run: (n: number) => n });
  const flow = defineTask({
    name: "flow",
    async run(_: undefined, ctx) {
      for (let n = 1; n <= 12; n++) {
        await ctx.run(send, n);
        const poll = () => (n === 6 ? Promise.reject(new FinalError("down")) : n);
        await ctx.step("poll", poll).catch(() => {});
      }
      await ctx.sleep("poll", "1h");
    },
  });
  await using served = await serveDashboard([flow, send]);
  await flow.delay(undefined, { id: "f" });
  await served.app.createWorker({ awake: 0 }).start();
  await using browser = await startBrowser();
  await using watched = await openPage(browser, served.url, { width: 360, colorScheme: "light" });
  const { page, faults } = watched;
  await goTo(page, "task/f");
  const names = page.locator(".step .name");
  await names.getByText("poll#13").waitFor();
  expect(await names.allTextContents()).toEqual([
    "send",
    "pollfunction",
    "send#2 to send#6, poll#2 to poll#5",
    "poll#6function",
    "send#7 to send#12, poll#7 to poll#12",
    "poll#13sleep",
  ]);
  await page.evaluate(axe.source);
  expect(await page.evaluate(JUDGE)).toEqual({ violations: [], tooWide: 0 });
  await page.getByRole("link", { name: "Timeline" }).click();
  await page.getByRole("row", { name: "poll#13" }).waitFor();
  await page.getByRole("button", { name: "Show 9" }).click();
  await page.getByRole("link", { name: "send#4", exact: true }).click();
  // The page of a numbered child names its step, which its id does not.
  await page.getByText("step send#4 of").waitFor();
  expect(faults).toEqual([]);
});
