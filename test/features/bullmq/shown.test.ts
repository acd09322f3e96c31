/** What etask shows of jobs and limiters is true. */
import { subscribe, unsubscribe } from "node:diagnostics_channel";
import { expect, onTestFinished, test } from "vitest";
import { UnrecoverableError } from "../../../src/bullmq/index.ts";
import { createDashboard } from "../../../src/dashboard/index.ts";
import { defineTask } from "../../../src/index.ts";
import { failAlways, openShop } from "./shop.ts";

test("bullmq: a limiter is shown and changed as the limit of its queue", async () => {
  const { world, app, add, work } = await openShop();
  const listed = async () => (await app.limits.list()).items;
  await add("none");
  await work(async () => {});
  await world.clock.advance("5s");
  expect(await listed()).toEqual([]);
  const limiter = { max: 10, duration: 60_000 };
  await work(async () => {}, { limiter }, app);
  for (let count = 0; count < 15; count += 1) await add("limited");
  await world.clock.advance("10s");
  const shown = { count: 10, perMs: 60_000, used: 10, waiting: 5 };
  expect(await listed()).toMatchObject([{ ...shown, limit: "bull-mail", keyed: false }]);
  expect((await app.limits.get("bull-mail")).perKey).toMatchObject([{ ...shown, key: undefined }]);
  const { reasons } = await app.tasks.why(await add("last"));
  expect(reasons[0].text).toContain("Limit bull-mail allows 10 tasks to start per 1m");
  await world.drive(app.limits.set("bull-mail", { starts: "12/1m" }));
  await world.clock.advance("10s");
  expect(await listed()).toMatchObject([{ count: 12, used: 12, waiting: 4 }]);
});

test("bullmq: only an error that rules out further attempts is not retryable", async () => {
  const { world, app, queue, add, work } = await openShop();
  await work(async ({ name }) => {
    if (name === "final") throw new UnrecoverableError("Never.");
    return failAlways();
  });
  const ids = [await add("once"), await add("twice", { attempts: 2, jobId: "t" })];
  ids.push(await add("final", { attempts: 2 }));
  const ends = async () => {
    await world.clock.advance("5s");
    const tasks = await Promise.all(ids.map((id) => app.tasks.get(id)));
    return tasks.map((task) => `${task?.reason} ${task?.attempt}`);
  };
  expect(await ends()).toEqual(["error 1", "error 2", "no-retry 1"]);
  expect((await app.tasks.why("bull-mail.t")).reasons[0].text).toContain("no attempts are left");
  // As in BullMQ, a manual retry gives one more attempt.
  await world.drive(queue.getJob("t").then((job) => job?.retry()));
  expect((await ends())[1]).toBe("error 3");
});

test("bullmq: a job that has used its attempts is grouped and found by its cause's code", async () => {
  const { world, app, posts, add, work } = await openShop();
  await work(async ({ name: code }) => {
    const cause = Object.assign(new Error("connect"), { code });
    throw new TypeError("fetch failed", { cause });
  });
  const codes = ["ECONNREFUSED", "ENOTFOUND"];
  const ids = [await add("ECONNREFUSED"), await add("ENOTFOUND", { attempts: 2 })];
  await world.clock.advance("2m");
  for (const [at, error] of codes.entries()) {
    expect(posts.join()).toContain(`--reason error --error ${error} `);
    expect((await app.tasks.list({ error })).items).toMatchObject([{ id: ids[at] }]);
  }
});

test("bullmq: a duplicate is no cause for a warning", async () => {
  const warned: unknown[] = [];
  const note = (_: unknown, name: unknown) => void warned.push(name);
  for (const event of ["input-ignored", "joined-cancelled", "joined-itself"]) {
    subscribe(`etask:task:${event}`, note);
    onTestFinished(() => void unsubscribe(`etask:task:${event}`, note));
  }
  const { world, app, queue, add, work } = await openShop();
  const id = await add("a", { jobId: "same" });
  await add("a", { jobId: "same", priority: 1 });
  await world.drive(
    queue.addBulk([1, 2].map((data) => ({ name: "b", data, opts: { jobId: "b" } }))),
  );
  await world.drive(app.tasks.cancel(id));
  await add("a", { jobId: "same", priority: 2 });
  const deduplication = { id: "d" };
  await add("again", { deduplication });
  await work(
    async ({ name }) => name === "again" && (await queue.add(name, {}, { deduplication })).id,
    {},
    app,
  );
  await world.clock.advance("5s");
  expect(warned).toEqual([]);
  for (const input of [1, 2]) await world.drive(app.tasks.enqueue("plain", input, { id: "p" }));
  expect(warned).toEqual(["etask:task:input-ignored"]);
});

test("bullmq: only a Queue adds a job, and an edit must leave it a job", async () => {
  const { world, app, queue, add, work } = await openShop();
  await work(failAlways);
  const [waiting, failed] = [
    await add("later", { delay: 3_600_000, jobId: "w" }),
    await add("now"),
  ];
  await world.clock.advance("5s");
  // The second app lacks the definition, as a command or a dashboard does.
  for (const each of [app, await world.app([])]) {
    const call = async (operation: string, body: object) => {
      const init = { method: "POST", headers: { "content-type": "application/json" } };
      const request = new Request(`http://localhost/api/${operation}`, {
        ...init,
        body: JSON.stringify(body),
      });
      const answer = createDashboard(each, { authorize: () => "all" }).fetch(request);
      return (await world.drive(answer)).text();
    };
    const [type, input] = [{ name: "bull-mail", queue: "bull-mail" }, { to: "ada" }];
    expect(await call("tasks.enqueue", { ...type, input })).toContain("queue.add(name, data)");
    expect(await call("tasks.enqueueMany", { ...type, items: [{ input }] })).toContain("queue.add");
    const schedule = { name: "hourly", task: "bull-mail", every: "1h", input };
    expect(await call("schedules.create", schedule)).toContain("upsertJobScheduler");
    expect(await call("tasks.edit", { id: waiting, input })).toContain("must have name, data");
    expect(await call("tasks.retry", { id: failed, input })).toContain("must have name, data");
    expect(await call("tasks.edit", { id: waiting, queue: "other" })).toContain(
      "must stay bull-mail",
    );
  }
  expect((await app.tasks.list()).items).toHaveLength(2);
  const input = { ...Object((await app.tasks.get(waiting))?.input), data: { to: "ada" } };
  await world.drive(app.tasks.edit(waiting, { input }));
  expect(await world.drive(queue.getJob("w"))).toMatchObject({
    name: "later",
    data: { to: "ada" },
  });
});

test("bullmq: a retry of many tasks into another queue skips the jobs", async () => {
  const { world, app, add, work } = await openShop();
  await work(failAlways);
  const plain = defineTask({ name: "plain", retry: { attempts: 1 }, run: failAlways });
  await app.addTasks([plain]);
  await world.drive(app.createWorker({ queues: ["default"] }).start());
  const job = await add("now");
  const { id } = await world.drive(app.tasks.enqueue("plain"));
  await world.clock.advance("5s");
  for (const dryRun of [true, false]) {
    const report = await world.drive(app.tasks.retryMany({ change: { queue: "other" }, dryRun }));
    expect(report).toMatchObject({ ids: [id], skipped: 1 });
  }
  expect(await app.tasks.get(job)).toMatchObject({ state: "failed", queue: "bull-mail" });
});
