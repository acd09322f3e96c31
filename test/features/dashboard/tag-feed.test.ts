import { expect, onTestFinished, test } from "vitest";
import { followTask, followTasks, requestCancel } from "../../../src/client/index.ts";
import { encrypt } from "../../../src/codec/index.ts";
import { createTaskFeed } from "../../../src/dashboard/index.ts";
import { defineSignal, defineTask, type Store } from "../../../src/index.ts";
import { createMemoryStorage } from "../../../src/store/memory/index.ts";
import { PassingStore } from "../../../src/store/passing-store.ts";
import { createVirtualClock } from "../../../src/testing/index.ts";
import { defineHeldTask } from "../../support/tasks.ts";
import { type Fed, SECRET, serveFeed } from "./served-feed.ts";

const tag = "tenant:a/b #&. ü";
const tags = [tag];
const poll = <T>(read: () => T) => expect.poll(read);

/** Collects what a page sees, until the test ends. */
function collect<T>(follow: (signal: AbortSignal) => AsyncIterable<T>) {
  const [seen, stop] = [[] as T[], new AbortController()];
  onTestFinished(() => stop.abort());
  const run = async () => {
    for await (const value of follow(stop.signal)) seen.push(value);
  };
  return { seen, ended: run().catch((error: unknown) => error), stop: () => stop.abort() };
}

function openList({ url, feed }: Fed, options = {}, token = feed.token({ tag })) {
  const list = collect((signal) => followTasks(url, token, { ...options, signal }));
  const items = () => list.seen.at(-1)?.items;
  return { ...list, items, ids: () => items()?.map(({ id }) => id) };
}

async function first<T>(values: AsyncIterable<T>): Promise<T> {
  for await (const value of values) return value;
  throw new Error("There was no value.");
}

/** Enqueues in a millisecond of its own, so that its order is certain. */
async function add({ app }: Fed, id: string, options: object = { tags }): Promise<void> {
  const before = Date.now();
  await poll(Date.now).toBeGreaterThan(before);
  await app.tasks.enqueue("held", undefined, { id, ...options });
}

async function remove({ app }: Fed, id: string): Promise<void> {
  await app.tasks.cancel(id);
  await app.tasks.remove(id);
}

class ObservedStore extends PassingStore {
  watches = 0;
  breaksWatch = false;
  beforeCommit: (() => Promise<void>) | undefined;

  override async commit(...given: Parameters<Store["commit"]>) {
    const before = this.beforeCommit;
    this.beforeCommit = undefined;
    await before?.();
    return super.commit(...given);
  }

  override async *watch(...[range, options]: Parameters<Store["watch"]>) {
    if (range.start !== "task/") return yield* super.watch(range, options);
    this.watches += 1;
    try {
      for await (const batch of super.watch(range, options)) {
        if (this.breaksWatch) {
          this.breaksWatch = false;
          throw new Error("The watch broke.");
        }
        yield batch;
      }
    } finally {
      this.watches -= 1;
    }
  }
}

test("tag feed: a list follows arrivals, removals and progress, page by page", async () => {
  await using fed = await serveFeed();
  const list = openList(fed, { limit: 2 });
  await poll(list.ids).toEqual([]);
  for (const id of ["a", "b", "c"]) await add(fed, id);
  await add(fed, "foreign", { tags: [`${tag}2`] });
  await poll(list.ids).toEqual(["c", "b"]);
  const older = openList(fed, { cursor: list.seen.at(-1)?.cursor });
  await poll(older.ids).toEqual(["a"]);
  await poll(fed.connections).toBe(1);
  await remove(fed, "c");
  await poll(list.ids).toEqual(["b", "a"]);
  await fed.app.createWorker({ concurrency: 3, drain: 0 }).start();
  await poll(() => fed.calls.length).toBe(3);
  for (const { ctx } of fed.calls) ctx.progress(44);
  await poll(() => list.items()?.map(({ percent }) => percent)).toEqual([44, 44]);
  fed.cut();
  const large = "x".repeat(20_000);
  for (const { ctx, end } of fed.calls) end.resolve(ctx.id === "a" ? "private" : large);
  await poll(() => list.items()?.map(({ statusText }) => statusText)).toEqual(["Done", "Done"]);
  expect(JSON.stringify(list.seen)).not.toMatch(/foreign|private|result/);
  const token = fed.feed.token({ tag }, { result: true });
  const { items } = await first(followTasks(fed.url, token));
  expect(items.map(({ result, resultOmitted }) => result ?? resultOmitted)).toEqual([
    true,
    "private",
  ]);
  expect((await first(followTask(fed.url, token, { id: "b" }))).result).toBe(large);
});

test("tag feed: all lists share a watch, survive its failure, and end it", async () => {
  const store = new ObservedStore(createMemoryStorage().open());
  await using fed = await serveFeed({ store });
  const lists = Array.from({ length: 12 }, (_, n) => openList({ ...fed, url: `${fed.url}${n}` }));
  await poll(() => lists.map(({ ids }) => ids())).toEqual(lists.map(() => []));
  expect(store.watches).toBe(1);
  store.breaksWatch = true;
  await add(fed, "a");
  await poll(() => lists.map(({ ids }) => ids())).toEqual(lists.map(() => ["a"]));
  expect(store.breaksWatch).toBe(false);
  for (const { stop } of lists) stop();
  await poll(() => store.watches).toBe(0);
});

test("tag feed: a token follows and cancels its own tasks, and nothing else", async () => {
  await using fed = await serveFeed();
  const { app, feed, url } = fed;
  await add(fed, "own");
  await add(fed, "foreign", { tags: ["tenant:other"] });
  await add(fed, "untagged", {});
  const [token, single] = [
    feed.token({ tag }, { cancel: true }),
    feed.token({ id: "own", tag }, { cancel: true }),
  ];
  const gone = { status: 404, message: "The task no longer exists, or the token is not for it." };
  for (const id of ["foreign", "untagged", "none"]) {
    for (const each of [token, single]) {
      await expect(first(followTask(url, each, { id }))).rejects.toMatchObject(gone);
      await expect(requestCancel(url, each, { id })).rejects.toMatchObject(gone);
    }
  }
  await expect(requestCancel(url, feed.token({ tag }), { id: "own" })).rejects.toThrow(
    "cancel: true",
  );
  await expect(first(followTasks(url, single))).rejects.toMatchObject({ status: 403 });
  const headers = { authorization: `Bearer ${token}` };
  expect((await fetch(`${url}?action=cancel&id=own`, { headers })).status).toBe(405);
  expect((await app.tasks.list({ state: "pending" })).items).toHaveLength(3);
  expect(await requestCancel(url, token, { id: "own" })).toEqual({ outcome: "cancelled" });
  expect(await requestCancel(url, single)).toEqual({ outcome: "ended" });
  expect((await first(followTask(url, token, { id: "own" }))).status).toBe("cancelled");
});

test("tag feed: a cancel spares another tenant's task that takes the id meanwhile", async () => {
  const storage = createMemoryStorage();
  const store = new ObservedStore(storage.open());
  await using fed = await serveFeed({ store });
  await using other = await serveFeed({ store: storage.open() });
  await add(fed, "report");
  store.beforeCommit = async () => {
    await remove(other, "report");
    await add(other, "report", { tags: ["tenant:other"] });
  };
  const cancelled = requestCancel(fed.url, fed.feed.token({ tag }, { cancel: true }), {
    id: "report",
  });
  await expect(cancelled).rejects.toMatchObject({ status: 404 });
  expect((await fed.app.tasks.get("report"))?.state).toBe("pending");
});

test("tag feed: a token for an id opens its retry, but no later task with that id", async () => {
  await using fed = await serveFeed();
  const { app, feed, url } = fed;
  const { id: generated } = await app.tasks.enqueue("held");
  await add(fed, "chosen", {});
  for (const id of ["chosen", generated]) {
    const token = feed.token(id, { cancel: true });
    await requestCancel(url, token);
    await app.tasks.retry(id);
    expect((await first(followTask(url, token))).status).toBe("queued");
    await remove(fed, id);
    await add(fed, id, {});
    await expect(first(followTask(url, token))).rejects.toMatchObject({ status: 404 });
    await expect(requestCancel(url, token)).rejects.toMatchObject({ status: 404 });
    expect((await first(followTask(url, feed.token(id)))).status).toBe("queued");
  }
});

test("tag feed: the token of a server whose clock is behind works", async () => {
  await using fed = await serveFeed();
  const { id } = await fed.app.tasks.enqueue("held");
  const clock = { now: () => Date.now() - 600_000 } as never;
  const behind = createTaskFeed(Promise.resolve(fed.app), { secret: SECRET, clock });
  expect((await first(followTask(fed.url, behind.token(id)))).state).toBe("pending");
});

test("tag feed: tokens are renewed unnoticed, and what happened meanwhile arrives", async () => {
  const clock = createVirtualClock();
  await using fed = await serveFeed({}, clock);
  const { app, feed, url } = fed;
  await add(fed, "a");
  let signed = 0;
  const token = async () => {
    signed += 1;
    if (signed > 2) await app.tasks.cancel("a");
    return feed.token({ tag }, { expiresIn: "1m" });
  };
  const lost: Error[] = [];
  const onLost = (why: Error) => void lost.push(why);
  const list = collect((signal) => followTasks(url, token, { signal, onLost }));
  const one = collect((signal) => followTask(url, token, { id: "a", signal, onLost }));
  const fixed = feed.token({ tag }, { expiresIn: "1m", cancel: true });
  const unrenewed = openList(fed, {}, fixed);
  await poll(() => [list, one, unrenewed].map(({ seen }) => seen.length)).toEqual([1, 1, 1]);
  await clock.advance(61_000);
  await poll(() => list.seen.map(({ items }) => items[0]?.status)).toEqual(["queued", "cancelled"]);
  expect(await one.ended).toBeUndefined();
  expect(one.seen.map(({ status }) => status)).toEqual(["queued", "cancelled"]);
  expect([lost, signed]).toEqual([[], 4]);
  expect(await unrenewed.ended).toMatchObject({ status: 401 });
  await expect(requestCancel(url, fixed, { id: "a" })).rejects.toMatchObject({ status: 401 });
  await expect(first(followTasks(url, () => fixed))).rejects.toMatchObject({ status: 401 });
  const signedOut = () => Promise.reject(new Error("signed out"));
  await expect(first(followTasks(url, signedOut))).rejects.toThrow("signed out");
});

test("tag feed: waits are told in a customer's words, without steps or errors", async () => {
  const child = defineHeldTask("secret-child");
  const retry = { attempts: 2, backoff: "constant", delay: "1h" } as const;
  const fail = () => Promise.reject(new Error("secret error"));
  const flow = defineTask({
    name: "flow",
    async run(how: string, ctx) {
      ctx.progress(44);
      if (how === "working") await ctx.run(child.task, undefined);
      if (how === "waiting") await ctx.waitFor(defineSignal("secret-signal"), { timeout: "1h" });
      if (how === "sleeping") await ctx.sleep("secret sleep", "1h");
      if (how === "retrying/step") await ctx.step("secret step", fail, { retry });
      if (how === "undoing")
        await ctx.step("secret", () => 1, { undo: () => new Promise(() => {}) });
      await fail();
    },
  });
  await using fed = await serveFeed({ tasks: [flow, child.task] });
  const { app, feed, url } = fed;
  const flows = ["working", "waiting", "sleeping", "retrying/step", "undoing", "failed"];
  for (const id of flows) await flow.delay(id, { id, tags, retry: { attempts: 1 } });
  await flow.delay("", { id: "retrying", tags, retry });
  await add(fed, "planned", { tags, in: "1h" });
  await add(fed, "queued", { tags, queue: "unserved" });
  await add(fed, "cancelling");
  const list = openList(fed);
  await app.createWorker({ queues: ["default"], concurrency: 10, drain: 0 }).start();
  await poll(() => fed.calls.length + child.calls.length).toBe(2);
  await app.tasks.cancel("cancelling", { reason: "secret reason", grace: "1h" });
  const ids = [...flows, "retrying", "planned", "queued", "cancelling"].sort();
  const statusIn = (id: string) => id.split("/")[0];
  await poll(() =>
    list
      .items()
      ?.map(({ id, status }) => [id, status])
      .sort(),
  ).toEqual(ids.map((id) => [id, statusIn(id)]));
  await poll(() => list.items()?.find(({ id }) => id === "working")).toMatchObject({
    state: "scheduled",
    statusText: "In progress",
    percent: 44,
  });
  const timed = list.items()?.flatMap(({ id, dueAt }) => (dueAt ? id : []));
  expect(timed?.sort()).toEqual(["planned", "retrying", "retrying/step", "sleeping"]);
  const token = feed.token({ tag }, { cancel: true });
  const each = await Promise.all(ids.map((id) => first(followTask(url, token, { id }))));
  expect(each.map(({ status }) => status)).toEqual(ids.map(statusIn));
  expect(JSON.stringify([list.seen, each])).not.toContain("secret");
  const id = child.calls[0]?.ctx.id ?? "";
  await expect(requestCancel(url, token, { id })).rejects.toMatchObject({ status: 404 });
  for (const { end } of [...fed.calls, ...child.calls]) end.resolve(undefined);
});

test("tag feed: it decrypts for the page, and omits what it cannot decrypt", async () => {
  const storage = createMemoryStorage();
  const codec = encrypt({ keys: [Buffer.alloc(32, 7).toString("base64")] });
  await using fed = await serveFeed({ store: storage.open(), codec });
  await using keyless = await serveFeed({ store: storage.open() });
  await add(fed, "a");
  await fed.app.createWorker({ drain: 0 }).start();
  await poll(() => fed.calls.length).toBe(1);
  fed.calls[0]?.ctx.progress(44, "page 3");
  fed.calls[0]?.end.resolve("done");
  await fed.app.tasks.handle("a").result();
  const token = fed.feed.token({ tag }, { result: true });
  const seenAt = async ({ url }: Fed) => {
    const { items } = await first(followTasks(url, token));
    const both = [...items, await first(followTask(url, token, { id: "a" }))];
    return both.map(({ status, detail, result }) => ({ status, detail, result }));
  };
  const status = "succeeded";
  expect(await seenAt(fed)).toEqual(Array(2).fill({ status, detail: "page 3", result: "done" }));
  expect(await seenAt(keyless)).toEqual([{ status }, { status }]);
});

test("tag feed: bad input is named", async () => {
  await using fed = await serveFeed();
  const { feed, url } = fed;
  for (const bad of [{}, { tag: undefined }, { tag: "" }, { tag: 7 }]) {
    expect(() => feed.token(bad as never)).toThrow("tag must be a string");
  }
  expect(() => feed.token({ tag, name: "held" } as never)).toThrow('"name"');
  expect(() => feed.token({ tag }, { cancel: "no" as never })).toThrow("cancel must be");
  const token = feed.token({ tag }, { cancel: true });
  await expect(first(followTasks(url, token, { limit: 101 }))).rejects.toThrow(/limit.*100.*101/);
  await expect(first(followTasks(url, token, { cursor: "x" }))).rejects.toThrow("cursor must");
  await expect(first(followTask(url, token))).rejects.toThrow("pass the task's id");
  await expect(requestCancel(url, token, "a" as never)).rejects.toThrow("as { id }");
  await expect(first(followTasks(url, () => "<p>Sign in"))).rejects.toThrow("feed.token()");
});

test("a task that cannot fit its budget is over-budget, and so is its workflow", async () => {
  const limit = { across: "llm", key: () => "free", starts: "900/1m", cost: 60 };
  const call = defineTask({ name: "call", queue: "unserved", limit, run: () => {} });
  const flow = defineTask({ name: "flow", run: (_, ctx) => ctx.run(call) });
  await using fed = await serveFeed({ tasks: [call, flow] });
  const { app, url, feed } = fed;
  await app.createWorker({ queues: ["default"], awake: 0 }).start();
  const allow = (starts: string) => app.limits.set("llm", { key: "free", starts });
  await allow("50/1m");
  await call.delay(undefined, { id: "call", tags });
  await flow.delay(undefined, { id: "flow", tags });
  const list = openList(fed);
  const pages = ["call", "flow"].map((id) =>
    collect((signal) => followTask(url, feed.token({ id, tag }), { signal })),
  );
  const statuses = () => [
    pages.map(({ seen }) => seen.at(-1)?.status),
    ["call", "flow"].map((id) => list.items()?.find((item) => item.id === id)?.status),
  ];
  const over = Array(2).fill(["over-budget", "over-budget"]);
  await poll(statuses).toEqual(over);
  await allow("60/1m");
  await poll(statuses).toEqual(Array(2).fill(["queued", "working"]));
  await allow("59/1m");
  await poll(statuses).toEqual(over);
  for (const id of ["call", "flow"]) await app.tasks.cancel(id);
  await poll(statuses).toEqual(Array(2).fill(["cancelled", "cancelled"]));
});
