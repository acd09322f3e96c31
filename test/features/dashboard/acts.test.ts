/** An action does what its request says, or nothing. */
import { expect, test } from "vitest";
import { TASK_FILTER } from "../../../src/app/operations/fields.ts";
import { type Act, createClient } from "../../../src/client/index.ts";
import type { Redact } from "../../../src/dashboard/index.ts";
import { defineTask } from "../../../src/task/define/task.ts";
import { currentRevision } from "../../../src/task/read/current-revision.ts";
import { serveDashboard } from "./support.ts";

const CARD = "4111111111111111";
const tasks = [{ id: "a" }];
const filter = { queue: "default" };

async function serveShop(redact?: Redact) {
  const limit = { across: "bank", running: 1 };
  const charge = defineTask({ name: "charge", limit, run: (_: unknown) => {} });
  const served = await serveDashboard([charge], redact && { redact });
  await charge.delay({ card: CARD, total: 120 }, { id: "a" });
  await charge.delay({ total: 5 }, { id: "b", in: "1h" });
  await served.app.schedules.create("bills", { task: "charge", cron: "0 3 1 1 *" });
  return { ...served, client: createClient({ url: served.url }) };
}

const EVERY_ACTION: readonly Act[] = [
  ...(["cancel", "retry", "remove", "run"] as const).map((action) => ({ action, tasks })),
  { action: "edit", tasks, change: { priority: 9 } },
  { action: "enqueue", name: "charge" },
  ...(["pause", "resume", "purge"] as const).map((action) => ({ action, queue: "default" })),
  { action: "configure", queue: "default", settings: { concurrency: 1 } },
  ...(["pauseType", "resumeType"] as const).map((action) => ({ action, name: "charge" })),
  { action: "setLimit", limit: "bank", number: { running: 2 } },
  ...(["drainAgent", "resumeAgent"] as const).map((action) => ({ action, agent: "node-1" })),
  ...(["pauseLimit", "resumeLimit"] as const).map((action) => ({ action, limit: "bank" })),
  ...(["trigger", "pauseSchedule", "resumeSchedule", "removeSchedule"] as const).map((action) => ({
    action,
    schedule: "bills",
  })),
];

const REFUSED: readonly (readonly [request: object, message: string])[] = [
  ...EVERY_ACTION.filter(({ action }) => action !== "retry").map(
    (act) => [{ ...act, dryRun: true }, 'not support "dryRun"'] as const,
  ),
  [{ action: "retry", tasks, accept: "all" }, "accept must be a list"],
  [{ action: "retryGroup", group: "g", message: "" }, "message must be"],
  [{ action: "remove", filter, dry_run: true }, 'not support "dry_run"'],
  [{ action: "remove", filter, dryRun: "true" }, "dryRun must be true or false"],
  [{ action: "retryGroup", group: "g", dryRun: 0 }, "dryRun must be true or false"],
  [{ action: "retryGroup", group: "g", change: { priority: 1 } }, 'not support "change"'],
  [{ action: "retryGroup" }, "group must be"],
  [{ action: "remove", tasks, filter }, 'not support "filter"'],
  [{ action: "enqueue", name: "charge", requestId: "7" }, "requestId must be a ULID"],
  [{ action: "enqueue", name: "charge", id: "c", requestId: "0".repeat(26) }, "not both"],
  [{ action: "remove" }, "needs tasks or filter"],
  [{ action: "remove", tasks, revision: 1 }, 'not support "revision"'],
  [{ action: "remove", tasks: [{ id: "a", ifRevision: 1 }] }, 'no option "ifRevision"'],
  [{ action: "remove", tasks: [{ id: "a" }, null] }, "tasks[1] must be"],
  [{ action: "run", tasks, change: { queue: "other" } }, 'not support "change"'],
  [{ action: "edit", tasks, change: { priority: 1, at: "2030-01-01T00:00Z" } }, 'no option "at"'],
  [{ action: "remove", filter: { ...filter, tab: "faild" } }, "filter.tab must be one of"],
  [{ action: "remove", filter: { tab: "waiting", state: "failed" } }, "contradict"],
  [{ action: "remove", filter: { ...filter, text: "x" } }, 'no option "text"'],
  [{ action: "remove", filter: { tab: "waiting", queue: [] } }, "queue"],
  [{ action: "remove", filter: { tab: "waiting", name: [] } }, "name"],
  [{ action: "remove", filter: null }, "filter must be an object"],
  [{ action: "enqueue", name: "charge", jobId: "a" }, 'not support "jobId"'],
  [{ action: "purge", queue: "default", revision: 1 }, 'not support "revision"'],
  [{ action: "pause", queue: "default", for: "5m" }, 'not support "for"'],
  [{ action: "configure", queue: "default" }, "settings must be an object"],
  [{ action: "setLimit", limit: "bank", number: { running: 2, key: "x" } }, 'no option "key"'],
  [{ action: "pauseLimit", limit: "bank", for: 0 }, "for must be a duration"],
  [{ action: "removeSchedule", schedule: "bills", revision: 1 }, 'not support "revision"'],
];

test("dashboard: a request that would not be carried out as written changes nothing", async () => {
  await using shop = await serveShop();
  const before = await currentRevision(shop.app.store);
  for (const [request, message] of REFUSED) {
    await expect(shop.client.act(request as Act), JSON.stringify(request)).rejects.toMatchObject({
      status: 400,
      message: expect.stringContaining(message),
    });
  }
  const post = async (query: string, body: string | Buffer) => {
    const headers = { "content-type": "application/json", "x-etask": "1" };
    return (await fetch(`${shop.url}api/act${query}`, { method: "POST", headers, body })).text();
  };
  const enqueue = (input: string) => `{"action":"enqueue","name":"charge","input":${input}}`;
  expect(await post("?dryRun=true", enqueue("1"))).toContain("dryRun belongs in the body");
  expect(await post("", enqueue("12345678901234567891"))).toContain("would lose precision");
  expect(await post("", Buffer.from(enqueue('"Köln"'), "latin1"))).toContain("UTF-8");
  expect(await currentRevision(shop.app.store)).toBe(before);
});

test("dashboard: an action uses every member that it accepts", async () => {
  await using shop = await serveShop();
  const { app, client } = shop;
  await client.act({ action: "edit", tasks: [{ id: "b" }], change: { in: 0 as never } });
  expect((await app.tasks.get("b"))?.state).toBe("pending");
  await client.act({ action: "cancel", filter, reason: "Sold out" });
  expect(JSON.stringify(await app.tasks.get("a"))).toContain("Sold out");
  const { rows } = await client.get("tasks");
  expect(await client.act({ action: "remove", tasks: rows })).toMatchObject({ done: 2 });
  const remove = { action: "removeSchedule", schedule: "bills" } as const;
  expect([(await client.act(remove)).done, (await client.act(remove)).done]).toEqual([1, 0]);
});

test.each<[string, Redact]>([
  ["copies", (task) => JSON.parse(JSON.stringify(task).replace(CARD, "(card)"))],
  [
    "modifies",
    (task) => {
      delete Object(task.input).card;
      return task;
    },
  ],
])("dashboard: an input is not replaced if redact hides a part of it (it %s)", async (_, cut) => {
  await using shop = await serveShop(cut);
  const { app, client } = shop;
  const change = { input: { card: "(card)", total: 12 } };
  expect((await client.get("task", { id: "a" })).inputRedacted).toBe(true);
  expect((await client.get("task", { id: "b" })).inputRedacted).toBe(false);
  await expect(client.act({ action: "edit", filter, change })).rejects.toThrow("hidden from you");
  expect(await client.act({ action: "edit", tasks: [...tasks, { id: "b" }], change })).toEqual({
    done: 1,
    ids: ["b"],
    refused: [{ id: "a", why: expect.stringContaining("hidden from you") }],
  });
  await client.act({ action: "edit", tasks, change: { priority: 9 } });
  await app.tasks.cancel("a");
  expect(await client.act({ action: "retry", tasks, change })).toMatchObject({ done: 0 });
  expect(await app.tasks.get("a")).toMatchObject({ priority: 9, input: { card: CARD } });
});

const FIELDS = Object.keys(TASK_FILTER);

test.each(FIELDS)("a filter without its %s is refused", async (field) => {
  await using shop = await serveShop();
  const { client, app } = shop;
  const before = await currentRevision(app.store);
  const refusal = { status: 400, message: expect.stringContaining(`${field} must not be empty`) };
  for (const value of [undefined, null, ""]) {
    const filter = { name: "charge", queue: "default", [field]: value };
    await expect(client.act({ action: "cancel", filter })).rejects.toMatchObject(refusal);
    // An operation takes an empty prefix for all tasks.
    if (field === "prefix" && value === "") continue;
    for (const verb of ["cancel", "edit", "retry", "remove"]) {
      await expect(client.call(`tasks.${verb}Many`, { filter })).rejects.toMatchObject(refusal);
    }
  }
  expect(await currentRevision(app.store)).toBe(before);
});

test.each([
  [undefined, []],
  ["waiting", ["a"]],
  ["scheduled", ["b"]],
  ["all", ["a", "b"]],
] as const)("a removal with the tab %s takes the waiting tasks %j", async (tab, ids) => {
  await using shop = await serveShop();
  const removed = await shop.client.act({
    action: "remove",
    filter: { ...filter, ...(tab && { tab }) },
  });
  expect(removed.ids).toEqual(ids);
});

test("act: a purge says how many tasks it has removed", async () => {
  const mail = defineTask({ name: "mail", run: (_: number) => {} });
  await using served = await serveDashboard([mail]);
  await mail.delayMany([1, 2, 3]);
  const acted = await createClient({ url: served.url }).act({ action: "purge", queue: "default" });
  expect(acted).toMatchObject({ ids: ["default"], removed: 3 });
});
