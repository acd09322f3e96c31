/** What the server answers, to whom, and what it refuses. */
import { connect } from "node:net";
import { text } from "node:stream/consumers";
import { expect, test } from "vitest";
import {
  createClient,
  DashboardError,
  type LogAnswer,
  RIGHTS,
  type Right,
} from "../../../src/client/index.ts";
import { createDashboard } from "../../../src/dashboard/index.ts";
import { defineTask } from "../../../src/task/define/task.ts";
import { currentRevision } from "../../../src/task/read/current-revision.ts";
import { defineHeldTask } from "../../support/tasks.ts";
import { failAll, serveDashboard } from "./support.ts";

const double = defineTask({ name: "double", run: (n: number) => 2 * n });
const broken = defineTask({
  name: "broken",
  run: (n: number) => {
    throw Object.assign(new Error(`Disk "sd${n}" has ${n} bad sectors`), { code: "E_DISK" });
  },
});

test("dashboard: everything that is shown is of one revision, and can be asked for again", async () => {
  await using served = await serveDashboard([double]);
  const client = createClient({ url: served.url });
  await double.delay(21, { id: "a" });
  const before = await client.get("tasks");
  await double.delay(22, { id: "b" });
  expect((await client.get("tasks")).rows.map(({ id }) => id)).toEqual(["b", "a"]);
  const { revision: at } = before;
  expect((await client.get("tasks", { at })).rows).toEqual(before.rows);
  expect((await client.get("overview", { at })).waiting).toBe(1);
  const { task, why } = await client.get("task", { id: "a" });
  expect([task.input, task.state, why.reasons[0].code]).toEqual([21, "pending", "no-worker"]);
  await expect(client.get("task", { id: "c" })).rejects.toMatchObject({ status: 404 });
});

test("dashboard: each tab lists by its own index, page after page", async () => {
  const { task, calls } = defineHeldTask<number>("held");
  await using served = await serveDashboard([task, broken]);
  const { app } = served;
  const client = createClient({ url: served.url });
  await failAll(app, await broken.delayMany([1, 2, 3], (n) => ({ id: `f${n}` })));
  await app.createWorker({ concurrency: 3, drain: 0 }).start();
  await task.delayMany([1, 2, 3], (n) => ({ id: `r${n}` }));
  await expect.poll(() => calls.length).toBe(3);
  await task.delayMany([1, 2, 3], (n) => ({ id: `w${n}`, priority: n }));
  await task.delayMany([3, 2, 1], (n) => ({ id: `s${n}`, in: `${n}h` }));
  const idsOf = async (query: object) => {
    const ids: string[] = [];
    let cursor: string | undefined;
    do {
      const page = await client.get("tasks", { ...query, cursor, limit: 2 });
      ids.push(...page.rows.map(({ id }) => id));
      cursor = page.cursor;
    } while (cursor !== undefined);
    return ids;
  };
  expect(await idsOf({ tab: "waiting", queue: "default" })).toEqual(["w3", "w2", "w1"]);
  expect((await idsOf({ tab: "waiting" })).toSorted()).toEqual(["w1", "w2", "w3"]);
  expect(await idsOf({ tab: "scheduled" })).toEqual(["s1", "s2", "s3"]);
  expect(await idsOf({ tab: "scheduled", queue: "other" })).toEqual([]);
  expect((await idsOf({ tab: "failed" })).toSorted()).toEqual(["f1", "f2", "f3"]);
  expect((await client.get("tasks", { tab: "running" })).rows).toHaveLength(3);
  expect(await idsOf({ tab: "all", prefix: "s" })).toEqual(["s1", "s2", "s3"]);
  expect(await idsOf({ tab: "recent", state: "failed" })).toHaveLength(3);
  await expect(client.get("tasks", { tab: "none" as never })).rejects.toThrow("tab must be one of");
  for (const { end } of calls) end.resolve(undefined);
});

test("dashboard: a list that is held shows the same tasks as they change, and how many came", async () => {
  await using served = await serveDashboard([double]);
  const client = createClient({ url: served.url });
  await double.delayMany([1, 2, 3]);
  const { rows } = await client.get("tasks");
  await served.app.createWorker().start();
  const held = () => client.get("tasks", { ids: rows.map(({ id }) => id) });
  await expect
    .poll(async () => (await held()).rows.map(({ state }) => state))
    .toEqual([...["succeeded", "succeeded", "succeeded"]]);
  for (const handle of await double.delayMany([4, 5])) await handle.settle();
  const later = await held();
  expect(later.rows.map(({ id }) => id)).toEqual(rows.map(({ id }) => id));
  expect(later.newer).toBe(2);
});

test("dashboard: failures are grouped by what they have in common, and retried together", async () => {
  await using served = await serveDashboard([broken, double]);
  const client = createClient({ url: served.url });
  await served.app.createWorker().start();
  for (const handle of await broken.delayMany([1, 2, 30])) await handle.settle();
  const { groups, complete } = await client.get("errors");
  expect(complete).toBe(true);
  expect(groups).toMatchObject([
    { name: "broken", error: "E_DISK", message: "Disk … has … bad sectors", count: 3 },
  ]);
  const group = groups[0]?.key ?? "";
  expect((await client.get("errors", { text: "nothing" })).groups).toEqual([]);
  const would = await client.act({ action: "retryGroup", group, dryRun: true });
  expect(would).toMatchObject({ done: 3, refused: [] });
  expect(await client.act({ action: "retryGroup", group })).toMatchObject({ done: 3 });
  await expect.poll(async () => (await client.get("errors")).groups[0]?.count).toBe(3);
});

test("dashboard: what changed since it was seen is left alone, and said", async () => {
  await using served = await serveDashboard([double]);
  const client = createClient({ url: served.url });
  await double.delay(1, { id: "a", in: "1h" });
  const [seen] = (await client.get("tasks")).rows;
  await served.app.tasks.edit("a", { priority: 9 });
  const tasks = [{ id: "a", revision: seen?.revision as number }];
  const acted = await client.act({ action: "cancel", tasks });
  expect(acted.done).toBe(0);
  expect(acted.refused[0]?.why).toContain("changed");
  expect(await client.act({ action: "run", tasks: [{ id: "a" }] })).toMatchObject({ done: 1 });
  expect(await client.act({ action: "enqueue", name: "double", input: 3 })).toMatchObject({
    done: 1,
  });
  const filter = { tab: "waiting", queue: "default" } as const;
  expect(await client.act({ action: "cancel", filter, dryRun: true })).toMatchObject({ done: 2 });
  expect(await client.act({ action: "cancel", filter })).toMatchObject({ done: 2 });
  expect((await client.get("overview")).waiting).toBe(0);
});

test("dashboard: who follows an answer gets each change, also after a lost connection", async () => {
  await using served = await serveDashboard([double]);
  const client = createClient({ url: served.url });
  const stop = new AbortController();
  const states: string[] = [];
  await double.delay(1, { id: "a" });
  const following = (async () => {
    for await (const { task } of client.follow("task", { id: "a" }, { signal: stop.signal })) {
      if (states.at(-1) !== task.state) states.push(task.state);
    }
  })();
  await expect.poll(() => states).toEqual(["pending"]);
  await served.app.createWorker().start();
  await expect.poll(() => states.at(-1)).toBe("succeeded");
  stop.abort();
  await following;
});

test("dashboard: one connection follows several answers, and is told of those it cannot have", async () => {
  const { task, calls } = defineHeldTask("held");
  await using served = await serveDashboard([task], { authorize: () => ["read", "payloads"] });
  const client = createClient({ url: served.url });
  await served.app.createWorker({ drain: 0 }).start();
  await task.delay(undefined, { id: "a" });
  await expect.poll(() => calls.length).toBe(1);
  calls[0]?.ctx.log("one");
  const stop = new AbortController();
  const heard: unknown[][] = [[], [], []];
  const following = (async () => {
    const looks = [["log", { id: "a" }], ["task", { id: "later" }], ["queues"]] as const;
    for await (const { look, answer, refused } of client.followAll(looks, stop)) {
      heard[look]?.push(refused?.status ?? answer);
    }
  })();
  const linesHeard = () =>
    (heard[0] as LogAnswer[]).flatMap(({ lines }) => lines.map(({ text }) => text));
  await expect.poll(linesHeard).toEqual(["one"]);
  calls[0]?.ctx.log("two");
  await expect.poll(linesHeard).toEqual(["one", "two"]);
  expect(heard[1]).toEqual([404]);
  await task.delay(undefined, { id: "later" });
  await expect.poll(() => heard[1]?.length).toBe(2);
  expect(heard[2]?.at(-1)).toMatchObject({ rows: [{ queue: "default" }] });
  stop.abort();
  await following;
  for (const { end } of calls) end.resolve(undefined);
  const refused = client.follow("task", { id: "none" }).next();
  await expect(refused).rejects.toMatchObject({ status: 404, code: "NOT_FOUND" });
});

test("dashboard: each change of a task is known, and progress by its last word", async () => {
  const { task, calls } = defineHeldTask("held");
  await using served = await serveDashboard([task]);
  const client = createClient({ url: served.url });
  const handle = await task.delay(undefined, { id: "a" });
  await served.app.tasks.edit("a", { priority: 9 });
  await served.app.createWorker().start();
  await expect.poll(() => calls.length).toBe(1);
  for (const percent of [10, 20, 30]) {
    calls[0]?.ctx.progress(percent);
    const shown = async () => (await client.get("task", { id: "a" })).task.progress?.percent;
    await expect.poll(shown).toBe(percent);
  }
  calls[0]?.end.resolve("done");
  await handle.settle();
  const { rows, complete } = await client.get("history", { id: "a" });
  expect(complete).toBe(true);
  expect(rows.map(({ changed }) => changed)).toEqual([
    expect.objectContaining({ state: "pending", queue: "default", priority: 5 }),
    { priority: 9 },
    expect.objectContaining({ state: "running", attempt: 1 }),
    { progress: 30 },
    { state: "succeeded", progress: 100 },
  ]);
  const { revision: at = 0 } = rows[1] ?? {};
  expect((await client.get("task", { id: "a", at })).task).toMatchObject({ state: "pending" });
});

test("dashboard: what is done to all that fit is done to these only, and to each once", async () => {
  await using served = await serveDashboard([broken, double]);
  const client = createClient({ url: served.url });
  const worker = served.app.createWorker();
  await worker.start();
  for (const handle of await broken.delayMany([1, 2, 3])) await handle.settle();
  await (await double.delay(1, { id: "fine" })).settle();
  const group = (await client.get("errors")).groups[0]?.key ?? "";
  // What fails again after the first request is not meant by the next.
  const cursor = `${await currentRevision(served.app.store)}/`;
  for (const { id } of (await client.get("tasks", { tab: "failed" })).rows) {
    await served.app.tasks.retry(id);
  }
  const failed = () => client.act({ action: "remove", filter: { tab: "failed" }, dryRun: true });
  await expect.poll(async () => (await failed()).done).toBe(3);
  expect(await client.act({ action: "retryGroup", group, cursor })).toMatchObject({ done: 0 });
  const again = { action: "retry", filter: { tab: "failed" }, cursor } as const;
  expect(await client.act(again)).toMatchObject({ done: 0 });
  expect(await client.act({ action: "remove", filter: { tab: "failed" } })).toMatchObject({
    done: 3,
  });
  expect((await client.get("tasks")).rows.map(({ id }) => id)).toEqual(["fine"]);
  await expect(client.act({ action: "remove", filter: { tab: "recent" } })).rejects.toThrow(
    "filter must select tasks",
  );
});

test("dashboard: a kind of which there are few is found among many", async () => {
  await using served = await serveDashboard();
  const { app } = served;
  const client = createClient({ url: served.url });
  for (let n = 0; n < 1_200; n += 1) await app.tasks.enqueue("mail", n);
  await app.tasks.enqueue("report", undefined, { id: "rare" });
  const query = { tab: "waiting", queue: "default", name: "report" } as const;
  const first = await client.get("tasks", query);
  expect([first.rows.map(({ id }) => id), first.cursor]).toEqual([["rare"], undefined]);
  const scheduled = await client.get("tasks", { tab: "scheduled", name: "none" });
  expect([scheduled.rows, scheduled.complete]).toEqual([[], true]);
});

/** What somebody with one right may do, and nobody without it. */
const REQUESTS: Readonly<Record<Right, readonly (readonly [name: string, body?: object])[]>> = {
  read: [
    ...[
      "session",
      "overview",
      "tasks",
      "queues",
      "limits",
      "workers",
      "nodes",
      "schedules",
      "kinds",
      "stats",
    ],
  ].map((name) => [name]),
  payloads: [["errors"], ["log?id=a"], ["payload?id=a&part=input"]],
  enqueue: [["act", { action: "enqueue", name: "x" }]],
  cancel: [["act", { action: "cancel", tasks: [{ id: "a" }] }]],
  retry: [
    ["act", { action: "retry", tasks: [{ id: "a" }] }],
    ["act", { action: "retryGroup", group: "x" }],
  ],
  edit: [
    ["act", { action: "run", tasks: [{ id: "a" }] }],
    ["act", { action: "edit", tasks: [{ id: "a" }], change: { priority: 1 } }],
  ],
  remove: [["act", { action: "remove", tasks: [{ id: "a" }] }]],
  pause: [
    ["act", { action: "pause", queue: "q" }],
    ["act", { action: "resume", queue: "q" }],
    ["act", { action: "pauseLimit", limit: "l" }],
    ["act", { action: "resumeLimit", limit: "l" }],
  ],
  configure: [
    ["act", { action: "configure", queue: "q", settings: { concurrency: 2 } }],
    ["act", { action: "setLimit", limit: "l", number: { running: 2 } }],
  ],
  purge: [["act", { action: "purge", queue: "q" }]],
  schedules: [["act", { action: "trigger", schedule: "s" }]],
};

const POST = { "content-type": "application/json", "x-etask": "1" };

test.each(RIGHTS)(
  "dashboard: without the right %s its requests are refused, whatever else one may",
  async (right) => {
    let rights: readonly Right[] = RIGHTS.filter((each) => each !== right);
    await using served = await serveDashboard([double], { authorize: () => rights });
    const send = async ([name, body]: readonly [name: string, body?: object]) => {
      const init = body ? { method: "POST", headers: POST, body: JSON.stringify(body) } : {};
      return (await fetch(`${served.url}api/${name}`, init)).status;
    };
    for (const request of REQUESTS[right])
      expect([request, await send(request)]).toEqual([request, 403]);
    rights = [right];
    for (const request of REQUESTS[right])
      expect([request, await send(request)]).not.toContain(403);
  },
);

test("dashboard: no other site can change anything, and nobody else is let in unasked", async () => {
  await using served = await serveDashboard([double]);
  const act = `${served.url}api/act`;
  const body = JSON.stringify({ action: "enqueue", name: "double", input: 1 });
  const statusOf = async (init: RequestInit) =>
    (await fetch(act, { method: "POST", body, ...init })).status;
  expect(await statusOf({ headers: POST })).toBe(200);
  expect(await statusOf({ headers: { ...POST, origin: "http://evil.example" } })).toBe(403);
  expect(await statusOf({ headers: { ...POST, "sec-fetch-site": "cross-site" } })).toBe(403);
  // Browsers send it for the page itself only; other programs have no reason to lie.
  const own = { ...POST, cookie: "a=b; etask-page=own" };
  expect(await statusOf({ headers: { ...own, origin: "http://tools.example" } })).toBe(200);
  expect(await statusOf({ headers: { ...own, "sec-fetch-site": "cross-site" } })).toBe(403);
  expect(await statusOf({ headers: { "content-type": "application/json" } })).toBe(403);
  expect(await statusOf({ headers: { "content-type": "text/plain", "x-etask": "1" } })).toBe(403);
  const overview = `${served.url}api/overview`;
  expect((await fetch(overview)).status).toBe(200);
  // Through a proxy on this machine it may come from anywhere.
  const proxied = await fetch(overview, { headers: { "x-forwarded-for": "203.0.113.7" } });
  expect([proxied.status, await proxied.json()]).toEqual([
    403,
    { code: "FORBIDDEN", message: expect.stringContaining("only requests from this machine") },
  ]);
});

test("dashboard: other signs of a proxy are not local either", async () => {
  await using served = await serveDashboard();
  const overview = new URL(`${served.url}api/overview`);
  for (const name of ["forwarded", "x-forwarded-proto", "x-real-ip", "via"]) {
    expect((await fetch(overview, { headers: { [name]: "proxy" } })).status, name).toBe(403);
  }
  const socket = connect(Number(overview.port), overview.hostname);
  socket.write(`GET ${overview.pathname} HTTP/1.0\r\nHost: ${overview.host}\r\n\r\n`);
  expect(await text(socket)).toMatch(/^HTTP\/1.1 403/);
});

test("dashboard: payloads are hidden from who may not see them, and cut when they are large", async () => {
  let payloads = true;
  await using served = await serveDashboard([double], {
    authorize: () => (payloads ? ["read", "payloads"] : ["read"]),
    redact: (task) => ({ ...task, headers: {} }),
  });
  const client = createClient({ url: served.url });
  await served.app.tasks.enqueue("x", { secret: "sesame" }, { id: "a", headers: { token: "t" } });
  await served.app.tasks.enqueue("x", "y".repeat(100_000), { id: "b" });
  expect((await client.get("task", { id: "a" })).task).toMatchObject({
    input: { secret: "sesame" },
    headers: {},
  });
  const large = await client.get("task", { id: "b" });
  expect([large.task.input, large.cut.input]).toEqual([undefined, 100_002]);
  expect((await client.get("payload", { id: "b", part: "input" })).value).toHaveLength(100_000);
  payloads = false;
  const hidden = await client.get("task", { id: "a" });
  expect(hidden.cut).toEqual({ input: 1_024, result: 0 });
  const said = JSON.stringify([hidden, await client.get("tasks")]);
  expect(said).not.toContain("sesame");
  await expect(client.get("log", { id: "a" })).rejects.toBeInstanceOf(DashboardError);
});

test("dashboard: who may retry may not change what is retried", async () => {
  await using served = await serveDashboard([double], { authorize: () => ["read", "retry"] });
  const client = createClient({ url: served.url });
  const retry = { action: "retry", tasks: [{ id: "a" }] } as const;
  expect((await client.act(retry)).refused).toHaveLength(1);
  await expect(client.act({ ...retry, change: { input: 2 } })).rejects.toThrow('the right "edit"');
});

test("dashboard: a request that cannot be understood is refused, and the server goes on", async () => {
  await using served = await serveDashboard([double]);
  const { port } = new URL(served.url);
  const statusOf = async (head: string) => {
    const socket = connect(Number(port), "127.0.0.1");
    socket.end(`${head}\r\nConnection: close\r\n\r\n`);
    return /^HTTP\/1.1 (\d+)/.exec(await text(socket))?.[1];
  };
  expect(await statusOf("TRACE / HTTP/1.1\r\nHost: localhost")).toBe("400");
  expect(await statusOf("GET / HTTP/1.1\r\nHost: a b")).toBe("400");
  const large = { method: "POST", headers: POST, body: new Blob(["x".repeat(3_000_000)]).stream() };
  const answer = await fetch(`${served.url}api/act`, { ...large, duplex: "half" } as RequestInit);
  expect(await answer.json()).toMatchObject({ message: expect.stringContaining("2097152 bytes") });
  expect((await fetch(`${served.url}api/session`)).status).toBe(200);
});

test("dashboard: without authorize it is not made, and says why", () => {
  expect(() => createDashboard(undefined as never, {} as never)).toThrow(
    'authorize must be a function that returns the rights of a request, or "local"',
  );
});
