/** A retry of many tasks counts their warnings, and includes those that the user accepts. */
import { expect, test } from "vitest";
import { summarizeSkipped } from "../../../src/broker/retry/skipped.ts";
import { type Act, createClient } from "../../../src/client/index.ts";
import { defineSync } from "../../support/failed-sync.ts";
import { failAll, serveDashboard } from "./support.ts";

const RESPONSES = {
  plain: [],
  "mail-1": ["alert mail-1"],
  "mail-2": ["alert mail-2"],
  refund: ["refund"],
  once: ["alert once-more"],
};

async function serveOutage() {
  const sync = defineSync();
  const served = await serveDashboard([sync]);
  const handles = [];
  for (const [id, steps] of Object.entries(RESPONSES)) {
    handles.push(await sync.delay(steps, { id, atMostOnce: id === "once" }));
  }
  await failAll(served.app, handles);
  const failed = async () => (await served.app.tasks.failed()).items.map(({ id }) => id).sort();
  return { ...served, sync, failed, client: createClient({ url: served.url }) };
}

test.for(["tasks", "filter", "group"] as const)(
  "bulk retry by %s: only the accepted warnings are retried",
  async (route) => {
    await using served = await serveOutage();
    const { client, failed } = served;
    const [{ key: group = "" } = {}] = (await client.get("errors", {})).groups;
    const selector = {
      tasks: { action: "retry", tasks: Object.keys(RESPONSES).map((id) => ({ id })) },
      filter: { action: "retry", filter: { tab: "failed" } },
      group: { action: "retryGroup", group },
    }[route];
    const retry = (more: object) =>
      client.act({ ...selector, skipWarnings: true, skipCautions: true, ...more } as Act);

    const would = await retry({ dryRun: true });
    expect([would.done, await failed()]).toEqual([1, Object.keys(RESPONSES).sort()]);
    const { warned, mayBeDone } = summarizeSkipped(would.skippedFor ?? []);
    expect(warned.warnings).toMatchObject([
      { count: 2, text: expect.stringContaining('"alert mail-') },
      { count: 1, example: "refund", text: expect.stringContaining('"refund"') },
    ]);
    expect(mayBeDone).toMatchObject({ count: 1, ids: ["once"] });
    expect(would.cautioned).toEqual([]);

    const accept = [warned.warnings[0], ...mayBeDone.warnings].map((warning) => warning?.key);
    expect(await retry({ accept })).toMatchObject({ done: 3 });
    expect(await failed()).toEqual(["once", "refund"]);
  },
);

test("bulk retry: a task whose warning has changed since it was accepted is refused", async () => {
  await using served = await serveOutage();
  const { app, client } = served;
  const request = { action: "retry", tasks: [{ id: "refund" }] } as const;
  const { done, skippedFor = [] } = await client.act({ ...request, dryRun: true });
  const accept = skippedFor.flatMap(({ warnings }) => warnings.map(({ key }) => key));
  expect([done, accept.length]).toEqual([0, 1]);
  await app.tasks.remove("refund");
  await failAll(app, [await served.sync.delay(["refund", "close"], { id: "refund" })]);
  expect(await client.act({ ...request, accept })).toMatchObject({
    done: 0,
    refused: [{ id: "refund", why: expect.stringContaining('"close"') }],
  });
});
