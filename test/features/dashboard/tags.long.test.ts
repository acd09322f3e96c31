import { expect, test } from "vitest";
import { createClient, type TaskQuery } from "../../../src/client/index.ts";
import { defineSignal } from "../../../src/task/define/signal.ts";
import { defineTask } from "../../../src/task/define/task.ts";
import { serveDashboard } from "./support.ts";

const tag = " a,b&c=%2F/\u0000<i> ";
const step = defineTask({ name: "step", run: () => {} });
const flow = defineTask({
  name: "flow",
  run: async (_: unknown, ctx) => {
    await ctx.run(step);
    await ctx.waitFor(defineSignal("go"));
  },
});

test("tags: each tab lists its own tasks of the tag, and actions keep to them", async () => {
  await using served = await serveDashboard([step, flow]);
  const { tasks } = served.app;
  const client = createClient({ url: served.url });
  await served.app.createWorker({ awake: 0, queues: ["default"] }).start();
  for (const [who, own] of Object.entries({ other: tag.trim(), my: tag })) {
    for (const what of ["waiting", "running", "failed"]) {
      const id = `${who}-${what}`;
      await client.call("tasks.enqueue", { name: "job", queue: "q", id, tags: [own] });
    }
    await tasks.take(`${who}-running`);
    await (await tasks.take(`${who}-failed`))?.fail(new Error("broken"));
    await client.act({ action: "enqueue", name: "flow", id: `${who}-flow`, tags: [own] });
    await expect.poll(() => tasks.get(`${who}-flow`)).toMatchObject({ waitsFor: "go" });
  }
  const ids = async (query: TaskQuery) => {
    const found: string[] = [];
    let cursor: string | undefined;
    do {
      const page = await client.get("tasks", { ...query, cursor, limit: 2 });
      found.push(...page.rows.map(({ id }) => id));
      cursor = page.cursor;
    } while (cursor);
    return found.sort();
  };
  const mine = ["my-failed", "my-flow", "my-running", "my-waiting"];
  for (const tab of ["recent", "all"] as const) expect(await ids({ tab, tag })).toEqual(mine);
  for (const tab of ["waiting", "running", "failed"] as const) {
    expect(await ids({ tab, tag })).toEqual([`my-${tab}`]);
  }
  for (const tab of ["scheduled", "workflows"] as const) {
    expect(await ids({ tab, tag })).toEqual(["my-flow"]);
  }
  const [group] = (await client.get("errors")).groups;
  expect(await ids({ tab: "failed", group: group?.key, tag })).toEqual(["my-failed"]);
  expect(await ids({ tag, text: "broken" })).toEqual(["my-failed"]);
  expect(await ids({ text: "<I> " })).toEqual([...mine, "my-flow/step"].sort());
  expect(await ids({ prefix: "my", roots: true })).toEqual(mine);
  for (const [action, tab] of [
    ["cancel", "waiting"],
    ["retry", "failed"],
  ] as const) {
    expect((await client.act({ action, filter: { tab, tag } })).ids).toEqual([`my-${tab}`]);
  }
});

test.each([[""], [null], [undefined], [[]], [0]])(
  "tags: the tag %j selects nothing",
  async (bad) => {
    await using served = await serveDashboard();
    const client = createClient({ url: served.url });
    await served.app.tasks.enqueue("job", 1, { id: "a", tags: [String(bad) || "a"] });
    const before = await served.app.tasks.get("a");
    const filter = { prefix: "a", tag: bad as string };
    const requests = [
      () => client.get("tasks", filter),
      () => client.get("tasks", { ...filter, tab: "failed", group: "g" }),
      () => client.follow("tasks", filter).next(),
      () => client.act({ action: "remove", filter }),
      () => client.call("tasks.editMany", { filter, change: { priority: 1 } }),
      () => served.app.tasks.changes(filter),
      ...["list", "failed", "changes"].map((verb) => () => client.call(`tasks.${verb}`, filter)),
      ...["cancel", "retry", "remove"].map(
        (verb) => () => client.call(`tasks.${verb}Many`, { filter }),
      ),
    ];
    for (const request of requests) {
      const refusal = { code: "INVALID_OPTIONS", message: expect.stringMatching(/^tag /) };
      await expect(request(), String(request)).rejects.toMatchObject(refusal);
    }
    expect(await served.app.tasks.get("a")).toEqual(before);
  },
);

test("tags: roots: false is no filter, and a query takes one tag", async () => {
  await using served = await serveDashboard();
  const client = createClient({ url: served.url });
  const filter = { roots: false };
  await expect(client.act({ action: "remove", filter })).rejects.toThrow("filter");
  await expect(client.call("tasks.removeMany", { filter })).rejects.toThrow("filter");
  for (const query of ["tag=a&tag=b", "tag=a&tag=", "roots=maybe"]) {
    expect((await fetch(`${served.url}api/tasks?${query}`)).status, query).toBe(400);
  }
});
