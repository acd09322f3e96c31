/** The server reports what has happened, which may differ from what was asked for. */
import { expect, test } from "vitest";
import { createClient } from "../../../src/client/index.ts";
import type { Redact } from "../../../src/dashboard/index.ts";
import { defineTask } from "../../../src/task/define/task.ts";
import { readTask } from "../../../src/task/read/task-reader.ts";
import { noteEvents } from "../../support/events.ts";
import { defineDeaf, defineSync } from "./outcomes.ts";
import { serveDashboard } from "./support.ts";

const ANNA = { user: { id: "anna" } };

test("outcomes: an enqueue or a trigger that joins a task has created nothing", async () => {
  const index = defineTask({ name: "index", debounce: { key: "all", wait: "1h" }, run: () => {} });
  await using served = await serveDashboard([defineSync(), index]);
  const client = createClient({ url: served.url });
  await served.app.schedules.create("nightly", { task: "sync", input: ANNA, every: "1d" });
  const first = await client.act({ action: "trigger", schedule: "nightly" });
  expect([first.done, first.enqueued]).toEqual([1, undefined]);
  using acted = noteEvents("etask:dashboard:acted");
  const joined = { done: 0, ids: first.ids, enqueued: "joined" };
  expect(await client.act({ action: "trigger", schedule: "nightly" })).toMatchObject(joined);
  expect(await client.act({ action: "enqueue", name: "sync", input: ANNA })).toMatchObject(joined);
  const receipt = await client.call("schedules.trigger", { name: "nightly" });
  expect(receipt).toMatchObject({ id: first.ids[0], created: false });
  await client.call("tasks.enqueueMany", { name: "sync", items: [{ input: ANNA }] });
  expect(acted.seen).toMatchObject([{ count: 0 }, { count: 0 }, { count: 0 }, { count: 0 }]);
  const { ids } = await client.act({ action: "enqueue", name: "index", input: 1 });
  const second = await client.act({ action: "enqueue", name: "index", input: 2 });
  expect(second).toMatchObject({ done: 1, ids, enqueued: "replaced" });
});

test("outcomes: a cancel counts those that were only asked, and a task says who did not stop", async () => {
  const deaf = defineDeaf();
  await using served = await serveDashboard([deaf.task]);
  using _handlers = deaf;
  const { app } = served;
  const client = createClient({ url: served.url });
  await app.createWorker({ concurrency: 3 }).start();
  await deaf.start("a");
  await deaf.task.delay("b", { id: "b", in: "1h" });
  const progress: unknown[] = [];
  const options = { grace: "1h", onProgress: (each: unknown) => progress.push(each) } as const;
  const report = await app.tasks.cancelMany({ name: "deaf" }, options);
  expect([report, ...progress]).toMatchObject(Array(2).fill({ done: 2, requested: 1 }));
  for (const selection of [{ tasks: [{ id: "a" }] }, { filter: { name: "deaf" } }]) {
    const acted = await client.act({ action: "cancel", ...selection });
    expect(acted).toMatchObject({ done: 1, requested: 1 });
  }
  const forced = await deaf.start("c");
  await forced.cancel({ grace: 0 });
  await forced.settle();
  for (const tab of ["all", "recent"] as const) {
    const { rows } = await client.get("tasks", { tab });
    expect(rows.map((row) => [row.id, row.cancelling, row.abandoned]).sort()).toEqual([
      ["a", true, undefined],
      ["b", undefined, undefined],
      ["c", undefined, true],
    ]);
  }
  const whyOf = async (id: string) => (await app.tasks.why(id)).reasons[0].text;
  expect(await whyOf("c")).toContain("Its handler had not stopped");
  expect(await whyOf("b")).not.toContain("handler");
});

test("outcomes: a paused schedule has no next runs", async () => {
  await using served = await serveDashboard();
  const client = createClient({ url: served.url });
  await served.app.schedules.create("nightly", { task: "sync", every: "1d" });
  expect((await client.get("schedule", { name: "nightly" })).next).toHaveLength(10);
  await served.app.schedules.pause("nightly");
  expect((await client.get("schedule", { name: "nightly" })).next).toEqual([]);
});

test("outcomes: a key function that throws refuses the call with its error", async () => {
  const key = () => {
    throw new Error("no user");
  };
  const claims = {
    unique: { unique: key },
    "throttle.key": { throttle: { key, per: "1m" } },
    "debounce.key": { debounce: { key, wait: "1m" } },
  } as const;
  for (const [option, claim] of Object.entries(claims)) {
    await using served = await serveDashboard([defineTask({ name: "x", ...claim, run: () => {} })]);
    const client = createClient({ url: served.url });
    await expect(client.act({ action: "enqueue", name: "x" })).rejects.toMatchObject({
      status: 400,
      message: `The function ${option} threw, so nothing was written: no user`,
    });
  }
});

test("outcomes: a redact that throws is named, and only the log has what it threw", async () => {
  const redact: Redact = (task) => {
    throw new RangeError(`cannot mask ${task.input}`);
  };
  await using served = await serveDashboard([], { redact });
  using failures = noteEvents("etask:loop:failed");
  await served.app.tasks.enqueue("pay", "4111", { id: "a" });
  for (const view of ["task?id=a", "tasks"]) {
    const answer = await fetch(`${served.url}api/${view}`);
    const text = await answer.text();
    expect([answer.status, JSON.parse(text).code]).toEqual([500, "REDACT_FAILED"]);
    expect(text).toContain("redact function failed with RangeError for a task of the type pay");
    expect(text).not.toContain("4111");
  }
  const logged = { error: { message: "redact failed for task a: cannot mask 4111" } };
  expect(failures.seen).toMatchObject([logged, logged]);
});

test("outcomes: the redacted input of a schedule cannot be overwritten", async () => {
  const redact: Redact = (task) => (task.name === "pay" ? { ...task, input: "(card)" } : task);
  await using served = await serveDashboard([], { redact });
  const { schedules } = served.app;
  const client = createClient({ url: served.url });
  for (const name of ["pay", "mail"]) {
    await schedules.create(name, { task: name, input: "4111", every: "1d" });
    expect((await client.get("schedule", { name })).inputRedacted).toBe(name === "pay");
  }
  const overwrite = client.call("schedules.edit", { name: "pay", input: "(card)" });
  await expect(overwrite).rejects.toThrow("Parts of the input of pay are hidden from you");
  await client.call("schedules.edit", { name: "pay", every: "2h" });
  await client.call("schedules.edit", { name: "mail", input: "new" });
  expect(await schedules.get("pay")).toMatchObject({ input: "4111", every: 7_200_000 });
  expect(await schedules.get("mail")).toMatchObject({ input: "new" });
});

test("outcomes: an enqueue or a trigger with the same requestId creates one ordinary task", async () => {
  const mail = defineTask({ name: "mail", idPrefix: "mail-", run: () => {} });
  const index = defineTask({ name: "index", debounce: { key: "all", wait: "1h" }, run: () => {} });
  await using served = await serveDashboard([mail, index]);
  const { app } = served;
  const client = createClient({ url: served.url });
  await app.schedules.create("nightly", { task: "mail", cron: "0 3 1 1 *" });
  await app.createWorker().start();
  const requestId = "01ARZ3NDEKTSV4RRFFQ69G5FAV";
  for (const [request, id] of [
    [{ action: "enqueue", name: "mail", requestId }, `mail-${requestId}`],
    [{ action: "enqueue", name: "index", requestId }, requestId],
    [{ action: "trigger", schedule: "nightly", requestId }, `nightly@trigger-${requestId}`],
  ] as const) {
    const answers = [await client.act(request), await client.act(request)];
    expect(answers).toEqual(Array(2).fill({ done: 1, refused: [], ids: [id] }));
  }
  expect((await app.tasks.list()).items).toHaveLength(3);
  // An id that the caller had chosen would keep the task for 4 days.
  await app.tasks.handle(`mail-${requestId}`).result();
  const { at, expireAt } = (await readTask(app.services.store, `mail-${requestId}`))?.state ?? {};
  expect(Number(expireAt) - Number(at)).toBe(3_600_000);
});
