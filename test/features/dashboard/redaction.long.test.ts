/** What the server tells to whom: every answer, refusal and stream, with each set of rights. */
import { expect, test } from "vitest";
import { createClient, RIGHTS, type Right } from "../../../src/client/index.ts";
import { createTaskFeed, type Redact } from "../../../src/dashboard/index.ts";
import { VIEWS } from "../../../src/dashboard/views/views.ts";
import { snooze } from "../../../src/task/define/outcome.ts";
import { defineTask } from "../../../src/task/define/task.ts";
import { noteEvents } from "../../support/events.ts";
import { defineHeldTask } from "../../support/tasks.ts";
import { type Served, serveDashboard } from "./support.ts";

/** Whatever callers gave and handlers said begins so. */
const SECRET = /secret-[a-z]+/g;

interface Input {
  readonly card: string;
  readonly too?: string;
}

const INPUT: Input = { card: "secret-input" };
const fail = ({ too = "" }: Input) => {
  const cause = new Error("for secret-cause");
  throw Object.assign(new Error(`no secret-message${too}`, { cause }), { code: "secret-code" });
};
const ends = defineTask({
  name: "ends",
  run: (_: object, ctx) => {
    ctx.log("secret-log");
    ctx.progress(50, "secret-detail");
    return "secret-result";
  },
});
const once = { attempts: 1 };
const fails = defineTask<Input, void>({ name: "fails", retry: once, run: fail });
const waits = defineTask<Input, void>({
  name: "waits",
  retry: { attempts: 2, delay: "1h" },
  run: fail,
});
const pauses = defineTask({ name: "pauses", run: (_: object) => snooze("1h", "secret-pause") });
const order = defineTask({
  name: "order",
  retry: once,
  run: async (input: Input, ctx) => {
    await ctx.step("pay", () => "secret-result");
    await ctx.map(fails, [input, input], { failures: "collect" });
    await ctx.step("ship", () => fail(input));
  },
});

/** A store that has a task of every sort, each with something to hide. */
async function serveSecrets(allowed: () => readonly Right[], redact?: Redact): Promise<Served> {
  const { task: runs, calls } = defineHeldTask<object>("runs");
  const tasks = [ends, fails, waits, pauses, order, runs];
  const authorize = () => ({ rights: allowed(), user: "anna" });
  const served = await serveDashboard(tasks, { authorize, ...(redact && { redact }) });
  const { app } = served;
  const headers = { token: "secret-header" };
  await app.createWorker({ drain: 0 }).start();
  const ending = [ends, fails, order].map((task) =>
    app.tasks.enqueue(task.name, INPUT, idAs(task)),
  );
  for (const handle of await Promise.all(ending)) await handle.settle();
  await (await fails.delay(INPUT, { id: "removed" })).settle();
  await app.tasks.remove("removed");
  await app.tasks.enqueue("ends", INPUT, { id: "queued", queue: "nobody", headers });
  for (const task of [waits, pauses]) {
    const handle = await app.tasks.enqueue(task.name, INPUT, idAs(task));
    await expect.poll(async () => (await handle.state()).state).toBe("scheduled");
  }
  await app.tasks.enqueue("runs", INPUT, { id: "runs" });
  await expect.poll(() => calls.length).toBe(1);
  calls[0]?.ctx.progress(10, "secret-detail" as never);
  await expect.poll(async () => (await app.tasks.get("runs"))?.progress?.percent).toBe(10);
  await app.schedules.create("nightly", { task: "ends", every: "1d", input: INPUT, headers });
  return served;

  function idAs({ name }: { readonly name: string }) {
    return { id: name };
  }
}

const IDS = ["ends", "fails", "order", "order/fails.00000", "queued", "waits", "pauses", "runs"];
const byId = [...IDS, "removed"].map((id) => `?id=${id}`);

/** Ways to ask for each view. */
const QUERIES: Readonly<Record<string, readonly string[]>> = {
  ...{ overview: [""], queues: [""], limits: [""], workers: [""], kinds: [""], stats: [""] },
  ...{ health: [""], errors: ["", "?text=secret-message"], limit: ["?name=none"] },
  ...{ task: byId, tree: byId, step: byId, log: byId, streams: byId, history: byId },
  undos: byId,
  purge: ["?name=default"],
  payload: byId.flatMap((id) => [`${id}&part=input`, `${id}&part=result`]),
  ...{ names: [""], failed: [""], node: ["?name=none"], nodes: [""] },
  tasks: [
    ...["recent", "waiting", "scheduled", "running", "failed", "all"].map((tab) => `?tab=${tab}`),
    "?text=secret-input",
  ],
  ...{ schedules: [""], schedule: ["?name=nightly"] },
};

const LOOKS = Object.entries(QUERIES).flatMap(([name, queries]) =>
  queries.map((query) => `${name}${query}`),
);

/** Changes that are refused or only tried, so that everything stays as it is. */
const ACTS = [
  { action: "cancel", tasks: [{ id: "fails" }] },
  { action: "retry", tasks: [{ id: "runs" }] },
  { action: "remove", tasks: [{ id: "runs" }] },
  { action: "edit", tasks: [{ id: "ends" }], change: { priority: 1 } },
  { action: "retry", filter: { tab: "failed" }, dryRun: true },
  { action: "enqueue", name: "fails", queue: "no queue" },
  { action: "trigger", schedule: "none" },
];

/** All that one is told who asks for everything, follows it, and tries what can be done. */
async function toldBy(
  { url }: Served,
  looks: readonly string[] = LOOKS,
): Promise<Readonly<Record<string, string>>> {
  const told: Record<string, string> = {};
  const textOf = async (path: string, init?: RequestInit) =>
    (await fetch(`${url}api/${path}`, init)).text();
  for (const look of ["session", ...looks]) told[look] = await textOf(look);
  for (const act of ACTS) {
    const body = JSON.stringify(act);
    const headers = { "content-type": "application/json", "x-etask": "1" };
    told[body] = await textOf("act", { method: "POST", headers, body });
  }
  for (let n = 0; n < looks.length; n += 10) {
    const some = looks.slice(n, n + 10);
    const query = new URLSearchParams(some.map((look): [string, string] => ["look", look]));
    told[`follow ${query}`] = await firstOfEach(`${url}api/follow?${query}`, some.length);
  }
  return told;
}

/** Follows until each look has said something. */
async function firstOfEach(url: string, count: number): Promise<string> {
  const stop = new AbortController();
  const { body } = await fetch(url, { signal: stop.signal });
  let said = "";
  for await (const part of body?.pipeThrough(new TextDecoderStream()) ?? []) {
    said += part;
    const looks = new Set([...said.matchAll(/"look":(\d+),.*\n\n/g)].map(([, look]) => look));
    if (looks.size === count) break;
  }
  stop.abort();
  return said;
}

/** What was told of what is to be hidden, by the answer that told it. */
function leaksIn(told: Readonly<Record<string, string>>): Readonly<Record<string, string[]>> {
  const found = Object.entries(told).map(([look, text]) => [look, text.match(SECRET) ?? []]);
  return Object.fromEntries(found.filter(([, words]) => words?.length));
}

function wordsOf(leaks: Readonly<Record<string, string[]>>): string[] {
  const words = Object.values(leaks).flat();
  return [...new Set(words)].map((word) => word.replace("secret-", "")).toSorted();
}

test("dashboard: without the right to payloads no answer, refusal or stream has a word of them", async () => {
  expect(Object.keys(QUERIES).toSorted()).toEqual(Object.keys(VIEWS).toSorted());
  let rights: readonly Right[] = RIGHTS;
  await using served = await serveSecrets(() => rights);
  const leaks = leaksIn(await toldBy(served));
  expect(wordsOf(leaks)).toEqual([
    ...["cause", "code", "detail", "header", "input", "log", "message", "pause", "result"],
  ]);
  expect(Object.keys(leaks)).toEqual(
    expect.arrayContaining(["task?id=removed", "tree?id=order", "schedules", "errors"]),
  );
  const others = RIGHTS.filter((right) => right !== "payloads");
  for (rights of [others, [], ...others.map((right) => [right])]) {
    expect([rights, leaksIn(await toldBy(served))]).toEqual([rights, {}]);
  }
});

/** `redact` is not shown the log. */
const REDACTED = LOOKS.filter((look) => !look.startsWith("log"));

test("dashboard: what redact cuts is in no answer, refusal or stream", async () => {
  await using served = await serveSecrets(
    () => RIGHTS,
    (task) => JSON.parse(JSON.stringify(task).replaceAll(SECRET, "…")),
  );
  expect(leaksIn(await toldBy(served, REDACTED))).toEqual({});
});

function cutInPlace<T extends object>(task: T): T {
  if ("error" in task && task.error) Object.assign(task.error, { message: "cut" });
  return task;
}

/** Ways in which people write it. */
const CUTS: Readonly<Record<string, Redact>> = {
  "makes a new task": (task) => ({
    ...task,
    error: task.error && { ...task.error, message: "cut" },
  }),
  "changes the task itself": cutInPlace,
  "changes a deep copy": (task) => cutInPlace(structuredClone(task)),
};

test.each(Object.keys(CUTS))(
  "dashboard: a redact that %s and cuts the message of its error has cut it everywhere",
  async (how) => {
    let rights: readonly Right[] = RIGHTS;
    await using served = await serveSecrets(() => rights, CUTS[how]);
    await (await fails.delay({ ...INPUT, too: " and no other" })).settle();
    expect(wordsOf(leaksIn(await toldBy(served, REDACTED)))).toEqual([
      ...["code", "detail", "header", "input", "pause", "result"],
    ]);
    const client = createClient({ url: served.url });
    const { groups } = await client.get("errors");
    expect(groups.map(({ name, message, count }) => [name, message, count])).toEqual([
      ["fails", "cut", 2],
      ["order", "cut", 1],
    ]);
    const failed = async (group = "") =>
      (await client.act({ action: "retryGroup", group, dryRun: true })).done;
    const guess = JSON.stringify(["fails", "secret-code", "no secret-message"]);
    expect([await failed(groups[0]?.key), await failed(guess)]).toEqual([2, 0]);
    rights = ["retry"];
    expect(await failed(guess)).toBe(0);
  },
);

test("dashboard: a redact that forgets to return the task shows nothing, and the log says why", async () => {
  await using served = await serveDashboard([], { redact: () => undefined as never });
  using failures = noteEvents("etask:loop:failed");
  await served.app.tasks.enqueue("x", INPUT, { id: "a" });
  const answer = await fetch(`${served.url}api/task?id=a`);
  expect([answer.status, leaksIn({ answer: await answer.text() })]).toEqual([500, {}]);
  expect(failures.seen).toMatchObject([
    { error: { message: expect.stringContaining("redact must return the task") } },
  ]);
});

test("task feed: it tells how far a task is, its result if the token says so, and no more", async () => {
  await using served = await serveSecrets(() => []);
  const feed = createTaskFeed(served.app, { secret: "s".repeat(32) });
  const told: Record<string, string> = {};
  for (const id of IDS) {
    for (const result of [false, true]) {
      const headers = { authorization: `Bearer ${feed.token(id, { result })}` };
      const { body } = await feed.fetch(new Request("http://localhost/", { headers }));
      const reader = body?.pipeThrough(new TextDecoderStream()).getReader();
      told[`${id} ${result}`] = (await reader?.read())?.value ?? "";
      await reader?.cancel();
    }
  }
  expect(leaksIn(told)).toEqual({
    "ends false": ["secret-detail"],
    "ends true": ["secret-detail", "secret-result"],
    "runs false": ["secret-detail"],
    "runs true": ["secret-detail"],
  });
});
