/** The table of operations, through HTTP, the app and the command. */
import { expect, onTestFinished, test } from "vitest";
import { z } from "zod";
import { createApp } from "../../../src/app/app.ts";
import { textField } from "../../../src/app/operations/field.ts";
import { METHOD_OPERATIONS } from "../../../src/app/operations/method-operations.ts";
import type { Operation } from "../../../src/app/operations/operation.ts";
import { OPERATIONS } from "../../../src/app/operations/table.ts";
import { createClient, RIGHTS, type Right } from "../../../src/client/index.ts";
import type { DashboardOptions } from "../../../src/dashboard/index.ts";
import { FinalError } from "../../../src/index.ts";
import { createMemoryStorage } from "../../../src/store/memory/index.ts";
import type { Part } from "../../../src/store/part.ts";
import { PassingStore } from "../../../src/store/passing-store.ts";
import { StoreUnavailableError } from "../../../src/store/store-errors.ts";
import { optionsFor } from "../../../src/task/define/enqueue-options.ts";
import { defineSignal } from "../../../src/task/define/signal.ts";
import { defineTask } from "../../../src/task/define/task.ts";
import { currentRevision } from "../../../src/task/read/current-revision.ts";
import { makeSandbox } from "../cli/command.ts";
import { failAll, serveDashboard } from "./support.ts";

const SECRET = "4111111111111111";

async function serveApi(options: Partial<DashboardOptions> = {}) {
  const go = defineSignal<number>("go");
  const tasks = [
    defineTask({
      name: "double",
      queue: "math",
      limit: { running: 1 },
      input: z.number(),
      run: (n) => 2 * n,
    }),
    defineTask({
      name: "echo",
      run: async (_: unknown, ctx) => ctx.answer(go, await ctx.waitFor(go)),
    }),
    defineTask({ name: "gate", run: (_: unknown, ctx) => ctx.waitFor(go) }),
    defineTask({
      name: "leak",
      run: (input: string, ctx) => {
        ctx.log(input);
        throw new Error(input);
      },
    }),
  ];
  const served = await serveDashboard(tasks, options);
  const client = createClient({ url: served.url });
  const call = (name: string, input: object = {}) =>
    client.call<Record<string, never>>(name, input);
  return { ...served, client, call };
}

test("operations: an enqueue takes every option of delay, and counts once with an id", async () => {
  await using api = await serveApi();
  const at = new Date(Date.now() + 8 * 3_600_000);
  const input = { name: "double", input: 4, id: "a", at, priority: 9, headers: { trace: "t" } };
  expect(await api.call("tasks.enqueue", { ...input, unique: null })).toMatchObject({
    id: "a",
    created: true,
  });
  expect(await api.call("tasks.enqueue", input)).toMatchObject({ id: "a", created: false });
  await api.client.act({ action: "enqueue", ...input, id: "b", at: at.toISOString() });
  const stored = { state: "scheduled", dueAt: at, priority: 9, queue: "math", input: 4 };
  expect((await api.app.tasks.list()).items).toMatchObject([stored, stored]);
  const fields = Object.keys(OPERATIONS["tasks.enqueue"]?.options ?? {});
  expect(fields.sort()).toEqual(["input", ...optionsFor("remote")].sort());
});

test("operations: a request that would not be carried out as written changes nothing", async () => {
  await using api = await serveApi();
  const before = await currentRevision(api.app.store);
  const many = (...items: unknown[]) => ["tasks.enqueueMany", { name: "double", items }] as const;
  const refused = [
    ["tasks.enqueue", { name: "double", input: 1, delay: "5s" }, 'write in: "5s"'],
    ["tasks.enqueue", { input: 1 }, "tasks.enqueue needs name"],
    ["tasks.enqueue", { name: "double", input: "one" }, "input of double"],
    ["tasks.enqueue", { name: "dubble", input: 1 }, 'no definition of the task "dubble"'],
    ["tasks.enqueue", { name: "dubble", input: 1 }, "Check the name, add it to the app, or"],
    ["tasks.enqueue", [], "must be an object"],
    [...many({ input: 1 }, { input: "two" }), "input[1] of double"],
    [...many({ input: 1 }, { input: 2, prio: 1 }), 'items[1] has no option "prio"'],
    [...many({ input: 1 }, { input: 2, priority: 10 }), "items[1]: priority must be"],
    ["tasks.enqueueMany", { name: "gate", items: [{}, {}], id: "a" }, "cannot share an id"],
    [...many(...Array(10_001).fill({ input: 1 })), "at most 10000 entries; got 10001"],
    [...many(1, 2), "items[0] must be an object"],
    ["tasks.cancelMany", { filter: {} }, "filter needs at least one"],
    [
      "tasks.cancelMany",
      { filter: { prefix: "" }, dryRun: "true" },
      "dryRun must be true or false",
    ],
    ["tasks.removeMany", { filter: { prefix: "" }, limit: 1_001 }, "limit must be"],
    ["tasks.retryMany", { filter: { tags: "x" } }, 'filter has no option "tags"'],
    ["tasks.wait", { id: "a", timeout: "1h" }, "timeout must be"],
    ["queues.purge", { queue: "math" }, "confirm must be"],
  ] as const;
  for (const [name, input, message] of refused) {
    await expect(api.call(name, input), JSON.stringify(input)).rejects.toMatchObject({
      status: 400,
      message: expect.stringContaining(message),
    });
  }
  for (const name of Object.keys(OPERATIONS)) {
    await expect(api.call(name, { nonsense: 1 })).rejects.toThrow('has no option "nonsense"');
  }
  await expect(api.call("tasks.explode")).rejects.toMatchObject({ status: 404 });
  await expect(api.call("tasks.get", { id: "a" })).rejects.toMatchObject({
    code: "TASK_NOT_FOUND",
  });
  await expect(api.call("tasks.changes", { after: before + 1_000 })).rejects.toMatchObject({
    code: "HISTORY_LOST",
  });
  const large = { name: "gate", input: "x".repeat(2 ** 21) };
  await expect(api.call("tasks.enqueue", large)).rejects.toMatchObject({ status: 413 });
  const post = (path: string, headers: Record<string, string>) =>
    fetch(`${api.url}api/${path}`, { method: "POST", headers, body: '{"queue":"math"}' });
  const json = { "content-type": "application/json" };
  expect((await post("queues.pause", { "content-type": "text/plain" })).status).toBe(403);
  expect((await post("queues.pause", { ...json, origin: "http://other.test" })).status).toBe(403);
  expect((await post("queues.pause?ifRevision=1", json)).status).toBe(400);
  expect(await currentRevision(api.app.store)).toBe(before);
});

test("operations: a producer enqueues many, waits, signals, cancels and retries", async () => {
  await using api = await serveApi();
  const items = [
    { input: 1, id: "m/1" },
    { input: 2, id: "m/2", priority: 9 },
  ];
  await api.call("tasks.enqueueMany", { name: "double", items, priority: 1 });
  expect((await api.call("tasks.list", { prefix: "m/" })).items).toMatchObject([
    { priority: 1 },
    { priority: 9 },
  ]);
  expect(await api.call("tasks.wait", { id: "m/1", timeout: 1 })).toMatchObject({
    state: "pending",
  });
  expect(await api.call("tasks.cancel", { id: "m/2" })).toMatchObject({ outcome: "cancelled" });
  expect(await api.call("tasks.retry", { id: "m/2", input: 21 })).toMatchObject({ generation: 2 });
  await api.call("tasks.enqueue", { name: "gate", id: "g" });
  await api.call("tasks.signal", { id: "g", signal: "go", value: 7, signalId: "once" });
  const waits = ["m/2", "g"].map((id) => api.call("tasks.wait", { id }));
  await api.app.createWorker({ queues: ["math", "default"] }).start();
  expect(await Promise.all(waits)).toMatchObject([{ result: 42 }, { result: 7 }]);
});

test("operations: a signal gets its answer, which is a payload, and a retry starts at a step", async () => {
  await using api = await serveApi();
  await api.app.createWorker().start();
  await api.call("tasks.enqueue", { name: "echo", id: "e" });
  const ask = { id: "e", signal: "go" };
  expect(await api.call("tasks.ask", { ...ask, value: 7 })).toMatchObject({ answer: 7 });
  await api.call("tasks.wait", { id: "e" });
  await expect(api.call("tasks.ask", ask)).rejects.toMatchObject({ code: "TASK_ENDED" });
  await api.call("tasks.retry", { id: "e", from: "go" });
  expect(await api.call("tasks.ask", { ...ask, value: 8 })).toMatchObject({ answer: 8 });
  await using blind = await serveApi({ authorize: () => ({ rights: ["read", "edit"] }) });
  await expect(blind.call("tasks.ask", ask)).rejects.toThrow("payloads");
});

test("operations: changes come in order without a gap, and a quiet prefix keeps up", async () => {
  await using api = await serveApi();
  const { tasks } = api.app;
  const start = await currentRevision(api.app.store);
  const other = await tasks.enqueue("gate", 0, { id: "other" });
  const quiet = await tasks.changes({ prefix: "m/", after: start, timeout: 20 });
  expect(quiet).toEqual({ changes: [], after: other.revision });
  const ids = Array.from({ length: 450 }, (_, n) => `m/${n}`);
  await tasks.enqueueMany(
    "gate",
    ids.map((id) => ({ id })),
  );
  const seen: string[] = [];
  for (let { after } = quiet; seen.length < ids.length;) {
    const page = await api.client.call<typeof quiet>("tasks.changes", { prefix: "m/", after });
    seen.push(...page.changes.map(({ id }) => id));
    after = page.after;
  }
  expect(seen.toSorted()).toEqual(ids.toSorted());
});

test("operations: each needs its right, and the user is recorded", async () => {
  let rights: readonly Right[] = [];
  await using api = await serveApi({ authorize: () => ({ rights, user: "on-call" }) });
  for (const [name, { right }] of Object.entries(OPERATIONS)) {
    rights = RIGHTS.filter((each) => each !== right);
    await expect(api.call(name), name).rejects.toThrow(`the right "${right}"`);
  }
  rights = ["retry", "schedules", "pause"];
  await expect(api.call("tasks.retry", { id: "a", input: 1 })).rejects.toThrow('"edit"');
  const onNode = { filter: { agent: "node-1" } };
  await expect(api.call("tasks.retryMany", onNode)).rejects.toThrow('"payloads"');
  const everyHour = { name: "s", task: "gate", every: "1h" };
  await expect(api.call("schedules.create", everyHour)).rejects.toThrow('"enqueue"');
  await expect(api.call("queues.pause", { queue: "q", by: "else" })).rejects.toThrow("on-call");
  await api.call("queues.pause", { queue: "q" });
  expect((await api.app.queues.get("q")).paused).toMatchObject({ by: "on-call" });
  await api.call("types.pause", { name: "gate" });
  expect(await api.app.types.list()).toContainEqual(
    expect.objectContaining({ name: "gate", paused: expect.objectContaining({ by: "on-call" }) }),
  );
});

test("operations: only the right configure stores a limit that comes with a task", async () => {
  const rights: Right[] = ["enqueue", "schedules"];
  await using api = await serveApi({ authorize: () => rights });
  const before = await currentRevision(api.app.store);
  const task = { name: "other", queue: "math" };
  for (const options of [
    { limit: { running: 1 } },
    { limit: [{ across: "double", starts: "1/1d" }] },
    { limit: { across: "double", running: 1, key: "k" } },
  ]) {
    const schedule = { name: "double", task: "gate", every: "1h", ...options };
    for (const send of [
      () => api.call("tasks.enqueue", { ...task, ...options }),
      () => api.call("tasks.enqueueMany", { ...task, ...options, items: [{}] }),
      () => api.call("tasks.enqueueMany", { ...task, items: [{}, options] }),
      () => api.call("schedules.create", schedule),
      () => api.client.act({ action: "enqueue", ...task, ...options }),
    ]) {
      await expect(send()).rejects.toThrow('the right "configure"');
    }
  }
  const unique = { key: "k", again: true };
  await expect(api.call("tasks.enqueue", { ...task, unique })).rejects.toThrow('"configure"');
  expect(await currentRevision(api.app.store)).toBe(before);

  await api.call("tasks.enqueue", { name: "double", id: "a", input: 1, limit: { running: 9 } });
  await api.app.createWorker({ queues: ["math"] }).start();
  await api.app.tasks.handle("a").settle();
  expect((await api.app.limits.list()).items).toMatchObject([{ limit: "double", count: 1 }]);
  rights.push("configure");
  await api.call("tasks.enqueue", { name: "gate", limit: { running: 3 } });
  expect(await api.app.limits.get("gate")).toMatchObject({ count: 3 });
});

test.each<[string, Partial<DashboardOptions>]>([
  ["without the right payloads", { authorize: () => RIGHTS.filter((each) => each !== "payloads") }],
  ["with redact", { redact: (task) => ({ ...task, input: "hidden", error: undefined }) }],
])("operations: none shows or overwrites a payload %s", async (how, options) => {
  await using api = await serveApi(options);
  const { app } = api;
  const after = await currentRevision(app.store);
  await failAll(app, [await app.tasks.enqueue("leak", SECRET, { id: "t" })]);
  await app.schedules.create("t", { task: "leak", input: SECRET, every: "1h" });
  // `redact` is not applied to logs.
  const names = Object.keys(OPERATIONS).filter((name) => !/remove|retry|log$/i.test(name));
  let answered = 0;
  for (const name of how === "with redact" ? names : [...names, "tasks.log"]) {
    const { args = {}, options: known = {} } = OPERATIONS[name] as Operation;
    const input = {
      ...Object.fromEntries(Object.keys(args).map((arg) => [arg, "t"])),
      ...(known.prefix && known.after && { after }),
    };
    const said = await api.call(name, input).then(JSON.stringify, (error: Error) => error.message);
    if (said.startsWith("{")) answered += 1;
    expect(said, name).not.toContain(SECRET);
  }
  expect(answered).toBeGreaterThan(15);
  if (how !== "with redact") return;
  const change = { input: "new" };
  await expect(api.call("tasks.retry", { id: "t", ...change })).rejects.toThrow("hidden from you");
  await expect(api.call("tasks.retryMany", { filter: {}, change })).rejects.toThrow(
    "hidden from you",
  );
});

test("operations: why, tree and failed show what redact leaves", async () => {
  const fail = () => Promise.reject(new FinalError(`card ${SECRET}`));
  const child = defineTask({ name: "child", run: (_: string) => fail() });
  const flow = defineTask({
    name: "flow",
    run: async (card: string, ctx) => {
      await ctx.step("own", fail).catch(() => {});
      await ctx.run(child, card);
    },
  });
  const redact = (task: object) => JSON.parse(JSON.stringify(task).replaceAll(SECRET, "hidden"));
  await using api = await serveDashboard([flow, child], { redact });
  await failAll(api.app, [await flow.delay(SECRET, { id: "t" })]);
  const calls = { "tasks.why": { id: "t" }, "tasks.tree": { id: "t" }, "tasks.failed": {} };
  for (const [name, input] of Object.entries(calls)) {
    const said = JSON.stringify(await createClient({ url: api.url }).call(name, input));
    expect(said, name).toContain("card hidden");
    expect(said, name).not.toContain(SECRET);
  }
});

test("operations: an enqueue that the store does not confirm says what to send again", async () => {
  class Silent extends PassingStore {
    isSilent = false;
    override commit(parts: readonly Part[]) {
      if (!this.isSilent) return super.commit(parts);
      return Promise.reject(new StoreUnavailableError("No answer.", "unknown"));
    }
  }
  const store = new Silent(createMemoryStorage().open());
  await using api = await serveDashboard([], {}, { store });
  const client = createClient({ url: api.url });
  const task = { name: "x", queue: "q" };
  const write = { id: expect.any(String), applied: "unknown" };
  store.isSilent = true;
  await expect(client.call("tasks.enqueue", task)).rejects.toMatchObject({
    status: 503,
    body: write,
  });
  await expect(client.call("tasks.enqueueMany", { ...task, items: [{}] })).rejects.toMatchObject({
    message: expect.stringContaining("send those in missing with their ids"),
    body: { missing: [{ index: 0, ...write }] },
  });
  store.isSilent = false;
});

test("operations: a new entry is a method, a command, a route and a part of the OpenAPI document", async () => {
  const table = OPERATIONS as Record<string, Operation>;
  table["queues.count"] = {
    help: "Counts the waiting tasks.",
    right: "read",
    args: { queue: textField("queue", "queue name") },
    options: { unitName: textField("text", "what to call them") },
    returns: "{ text }",
    run: async ({ queues }, { queue, unitName }) => ({
      text: `${(await queues.get(queue as never)).waiting} ${unitName}`,
    }),
  };
  const methods = METHOD_OPERATIONS as Record<string, Operation>;
  methods["queues.count"] = table["queues.count"];
  onTestFinished(() => {
    for (const each of [table, methods]) delete each["queues.count"];
  });
  const none = { text: "0 mails" };
  await using app = await createApp({ store: "memory:" });
  const lacksMethod = (name: string) => {
    const [noun = "", verb = ""] = name.split(".");
    return typeof Object(app)[noun][verb] !== "function";
  };
  expect(Object.keys(table).filter(lacksMethod)).toEqual([]);
  expect(await Object(app.queues).count("mail", { unitName: "mails" })).toEqual(none);
  await using sandbox = await makeSandbox();
  const { stdout } = await sandbox.etask("queues", "count", "mail", "--unit-name", "mails");
  expect(JSON.parse(stdout)).toEqual(none);
  await using api = await serveApi();
  expect(await api.call("queues.count", { queue: "mail", unitName: "mails" })).toEqual(none);
  const { paths } = Object(await (await fetch(`${api.url}api/openapi.json`)).json());
  expect(Object.keys(paths)).toEqual(Object.keys(OPERATIONS).map((name) => `/${name}`));
  expect(paths["/queues.count"].post.requestBody.content["application/json"].schema).toEqual({
    type: "object",
    properties: {
      queue: { type: "string", description: "queue name" },
      unitName: { type: "string", description: "what to call them" },
    },
    required: ["queue"],
    additionalProperties: false,
  });
});

test.each(["mail", "undefined-here"])(
  "a plain unique key for %s needs only enqueue",
  async (name) => {
    const mail = defineTask({ name: "mail", run: () => {} });
    await using served = await serveDashboard([mail], { authorize: () => ["read", "enqueue"] });
    const client = createClient({ url: served.url });
    const enqueue = (unique: unknown) =>
      client.call("tasks.enqueue", { name, queue: "default", unique });
    await expect(enqueue("key")).resolves.toBeDefined();
    await expect(enqueue({ key: "key", replace: true })).rejects.toMatchObject({ status: 403 });
  },
);
