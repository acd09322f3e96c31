/** Every reader knows waiting requests and joined ids. */
import { expect, test } from "vitest";
import { followStream, followTask, requestCancel } from "../../../src/client/index.ts";
import { createDashboard } from "../../../src/dashboard/index.ts";
import { createApp, defineSignal, defineStream, defineTask } from "../../../src/index.ts";
import { serveFeed } from "../../features/dashboard/served-feed.ts";
import { newStoreIn, postgresForFile } from "../../support/postgres-harness.ts";
import { connect } from "./support.ts";

const server = postgresForFile();
const answer = defineStream<string>("answer");
const message = defineSignal<string>("message");

/** `fed.app` only reads, and learns of requests by that alone. */
async function open() {
  const chat = defineTask({
    name: "chat",
    run: async (_: null, ctx) => {
      const text = String(await ctx.waitFor(message));
      ctx.log(text);
      ctx.stream(answer).write(text);
      return text;
    },
  });
  const store = newStoreIn(server().url);
  const fed = await serveFeed({ store });
  const writer = await createApp({ store, tasks: [chat], logger: false });
  const tx = await connect(store);
  const commit = async <T>(call: () => Promise<T>) => {
    await tx.query("begin");
    return call().finally(() => tx.query("commit"));
  };
  const work = async () => {
    const worker = writer.createWorker();
    await worker.start();
    return worker;
  };
  const close = async () => {
    await tx.end();
    await Promise.all([writer.close(), fed[Symbol.asyncDispose]()]);
  };
  return { ...fed, writer, chat, tx, commit, work, [Symbol.asyncDispose]: close };
}

async function textOf(events: AsyncIterable<{ type: string; value?: unknown }>) {
  let text = "";
  for await (const { type, value } of events) text = type === "chunk" ? text + value : "";
  return text;
}

test("readers: after a commit, nobody gets a 404 or the run before", async () => {
  await using db = await open();
  const { app, feed, url, chat, tx } = db;
  const old = app.tasks.handle("c");
  for (const [text, all] of [
    ["one", "one"],
    ["two", "onetwo"],
  ] as const) {
    await db.commit(() => chat.signalOrStart(null, message, text, { id: "c", tx }));
    const token = feed.token("c", { result: true, streams: [answer] });
    const page = (async () => {
      for await (const task of followTask(url, token)) if (task.ended) return task.result;
      return "gone";
    })();
    const reads = Promise.all([old.result(), page, textOf(followStream(url, token, "answer"))]);
    // Nothing is carried out before a page has asked.
    await expect.poll(db.connections).toBeGreaterThan(0);
    const worker = await db.work();
    expect(await reads).toEqual([text, text, all]);
    await expect.poll(db.connections).toBe(0);
    await worker.stop();
  }
});

test("readers: without a worker, each says that the request waits", async () => {
  await using db = await open();
  const { app, chat, tx } = db;
  const { id } = await db.commit(() => chat.delay(null, { tx, unique: "a" }));
  const dashboard = createDashboard(app, { authorize: () => "all" });
  const post = {
    method: "POST",
    headers: { "content-type": "application/json" },
    body: JSON.stringify({ id }),
  };
  const http = async (name: string) => {
    const url = `http://localhost/api/${name}`;
    const request = name.includes(".") ? new Request(url, post) : new Request(`${url}?id=${id}`);
    return (await dashboard.fetch(request)).text();
  };
  const page = followTask(db.url, db.feed.token(id))[Symbol.asyncIterator]();
  const [shown, why, got, state, ...answers] = await Promise.all([
    page.next(),
    app.tasks.why(id),
    app.tasks.get(id),
    app.tasks.handle(id).state().catch(String),
    ...["tasks.get", "tasks.tree", "tasks.log", "tasks.why", "task"].map(http),
  ]);
  await page.return?.();
  expect(shown.value).toMatchObject({ status: "queued", ended: false });
  expect(why.reasons).toMatchObject([{ code: "requested", remedy: "etask worker --app FILE" }]);
  expect(got).toBeUndefined();
  for (const text of [state, ...answers]) expect(text).toMatch(/request.* has committed/);
});

test("readers: a joined id leads to its task, but not for a token from before", async () => {
  await using db = await open();
  const { app, feed, url, chat, tx } = db;
  const rights = { cancel: true, streams: [answer] };
  const own = await chat.delay(null, { unique: "a" });
  const early = feed.token("j", rights);
  const signedAt = Date.now();
  await expect.poll(() => Date.now()).toBeGreaterThan(signedAt);
  await db.commit(() => chat.delay(null, { tx, unique: "a", id: "j" }));
  const token = feed.token("j", rights);
  await db.work();
  const { tasks } = app;
  await expect.poll(async () => (await tasks.get("j"))?.id).toBe(own.id);
  await expect(followTask(url, early)[Symbol.asyncIterator]().next()).rejects.toThrow("no longer");
  await expect(requestCancel(url, early)).rejects.toThrow("no longer");
  await own.signal(message, "hi");
  expect(await textOf(followStream(url, token, "answer"))).toBe("hi");
  expect(await requestCancel(url, token)).toEqual({ outcome: "ended" });
  expect((await tasks.tree("j"))?.task.id).toBe(own.id);
  expect((await tasks.why("j")).id).toBe(own.id);
  expect((await tasks.log("j")).lines).toMatchObject([{ text: "hi" }]);
  expect(await tasks.streams("j")).toEqual(["answer"]);
  const lines = [];
  for await (const { text } of tasks.followLog("j")) lines.push(text);
  expect(lines).toEqual(["hi"]);
});

test("readers: a token covers a task that is created after it was signed", async () => {
  await using db = await open();
  const { feed, url, chat, tx } = db;
  const calls = [
    { debounce: { key: "d", wait: "1h" } },
    { id: "t", throttle: { key: "t", per: "1h" } },
  ] as const;
  const tokens = [];
  for (const options of calls) {
    tokens.push(feed.token((await db.commit(() => chat.delay(null, { tx, ...options }))).id));
  }
  await db.work();
  const reached = async (token: string) => {
    for await (const { status } of followTask(url, token)) {
      if (status === "planned" || status === "waiting") return status;
    }
    return "ended";
  };
  expect(await Promise.all(tokens.map(reached))).toEqual(["planned", "waiting"]);
});
