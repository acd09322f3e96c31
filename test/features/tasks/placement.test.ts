/** A call by name gets the queue and priority of its definition. */
import { expect, test } from "vitest";
import { createDashboard } from "../../../src/dashboard/index.ts";
import {
  type App,
  type DelayOptions,
  defineSchedule,
  defineTask,
  type TaskHandle,
} from "../../../src/index.ts";
import { createWorld, type World } from "../../support/world.ts";

const MAIL = { queue: "mail", priority: 9 };

async function deploy(world: World, options: object, queues: string[]): Promise<App> {
  const app = await world.app([defineTask({ name: "send", run: () => "sent", ...options })]);
  await world.drive(app.createWorker({ queues }).start());
  return app;
}

async function endOf(world: World, task: TaskHandle) {
  await world.drive(task.settle());
  return task.state();
}

const tasksOf = async (app: App) => (await app.tasks.list({ name: "send" })).items;

test.each<[DelayOptions, object]>([
  [{}, MAIL],
  [{ queue: "default" }, { queue: "default", priority: 9 }],
  [{ priority: 5 }, { queue: "mail", priority: 5 }],
  [
    { queue: "other", priority: 0 },
    { queue: "other", priority: 0 },
  ],
])("a call with %j runs with %j", async (options, expected) => {
  await using world = createWorld();
  await deploy(world, MAIL, ["default", "mail", "other"]);
  const web = await world.app();
  const one = await world.drive(web.tasks.enqueue("send", 1, { ...options, in: "1m" }));
  const list = await world.drive(web.tasks.enqueueMany("send", [options], { in: "1m" }));
  expect(await tasksOf(web)).toMatchObject([expected, expected]);
  await world.drive(Promise.all([one, ...list].map((task) => task.result())));
  expect(await tasksOf(web)).toMatchObject([expected, expected]);
});

test("calls keep their order and their inputs while the definition is read", async () => {
  await using world = createWorld();
  await deploy(world, MAIL, ["mail"]);
  const web = await world.app();
  const input = { n: 1 };
  const first = web.tasks.enqueue("send", input, { id: "a" });
  input.n = 2;
  const second = web.tasks.enqueue("send", input, { id: "a", ...MAIL });
  await world.drive(Promise.all([first, second]));
  expect(await web.tasks.get("a")).toMatchObject({ input: { n: 1 } });
});

test("HTTP refuses a call without a queue only if no worker knows the task", async () => {
  await using world = createWorld();
  const web = await world.app();
  const dashboard = createDashboard(web, { authorize: () => "all" });
  const enqueue = async (name: string) => {
    const headers = { "content-type": "application/json" };
    const init = { method: "POST", headers, body: JSON.stringify({ name }) };
    const request = new Request("http://localhost/api/tasks.enqueue", init);
    return (await world.drive(dashboard.fetch(request))).status;
  };
  const plain = await deploy(world, {}, ["default"]);
  expect([await enqueue("send"), await enqueue("sned")]).toEqual([200, 400]);
  await world.drive(plain.close());
  await world.drive((await deploy(world, MAIL, ["mail"])).close());
  await world.clock.advance("1s");
  expect(await enqueue("send")).toBe(200);
  expect(await tasksOf(web)).toMatchObject([{ queue: "default" }, MAIL]);
});

test("the runs of a schedule by name follow each deploy", async () => {
  await using world = createWorld();
  const declared = defineSchedule({ name: "declared", task: "send", every: "1h" });
  const web = await world.app([], { schedules: [declared] });
  await world.drive(web.schedules.create("own", { task: "send", every: "1h", queue: "default" }));
  const first = await deploy(world, MAIL, ["mail"]);
  const triggered = await world.drive(web.schedules.trigger("declared"));
  expect(await endOf(world, triggered)).toMatchObject(MAIL);
  await world.drive(first.close());
  await deploy(world, { queue: "post" }, ["post"]);
  await world.clock.advance("1h");
  await world.until(async () => (await tasksOf(web)).length === 3);
  const queues = (await tasksOf(web)).map(({ queue }) => queue);
  expect(queues.sort()).toEqual(["default", "mail", "post"]);
});

test("a worker moves a call that came before the definition, and lists follow", async () => {
  await using world = createWorld();
  const web = await world.app();
  const task = await world.drive(web.tasks.enqueue("send"));
  const moved = await world.drive(web.tasks.enqueue("send"));
  await world.drive(web.tasks.edit(moved.id, { queue: "other", priority: 1 }));
  await world.drive(web.queues.pause("mail"));
  await deploy(world, { ...MAIL, tags: ["t"] }, ["default", "mail", "other"]);
  expect(await endOf(world, moved)).toMatchObject({ queue: "other", priority: 1 });
  await world.until(async () => (await task.state()).queue === "mail");
  const found = async (filter: object) => (await web.tasks.list(filter)).items.map(({ id }) => id);
  expect(await task.state()).toMatchObject({ ...MAIL, state: "pending", attempt: 0 });
  expect(await found({ name: "send", state: "pending", queue: "mail" })).toEqual([task.id]);
  expect(await found({ tag: "t", queue: "mail" })).toEqual([task.id]);
  expect(await found({ queue: "default" })).toEqual([]);
  await world.drive(web.queues.resume("mail"));
  expect(await world.drive(task.result())).toBe("sent");
  expect(await found({ name: "send", state: "succeeded", queue: "mail" })).toEqual([task.id]);
});

test("an edit without the definition leaves the queue that delay has chosen", async () => {
  await using world = createWorld();
  const send = defineTask({
    name: "send",
    ...MAIL,
    run: (n: number) => n,
    limit: { running: 1, key: String },
  });
  const app = await world.app([send]);
  const task = await world.drive(send.delay(1, { queue: "default", priority: 5 }));
  await world.drive((await world.app()).tasks.edit(task.id, { input: 2 }));
  await world.drive(app.createWorker({ queues: "*" }).start());
  expect(await endOf(world, task)).toMatchObject({ queue: "default", priority: 5 });
});

test("after a rollback, no call goes to the queue that only the new code served", async () => {
  await using world = createWorld();
  await deploy(world, {}, ["default"]);
  const canary = await deploy(world, MAIL, ["mail"]);
  const web = await world.app();
  const enqueue = async () => endOf(world, await world.drive(web.tasks.enqueue("send")));
  expect(await enqueue()).toMatchObject({ state: "succeeded", queue: "mail" });
  await world.drive(canary.close());
  await world.clock.advance("1s");
  expect(await enqueue()).toMatchObject({ state: "succeeded", queue: "default" });
});
