import { expect, onTestFinished, test } from "vitest";
import { logEvents } from "../../../src/base/events/event-log.ts";
import { type FollowedTask, followTask, requestCancel } from "../../../src/client/index.ts";
import { createTaskFeed } from "../../../src/dashboard/index.ts";
import { SECRET, serveFeed } from "./served-feed.ts";

test("task feed: a page follows its task to the end, also over a lost connection", async () => {
  await using fed = await serveFeed();
  const { app, feed, calls, url } = fed;
  await app.tasks.enqueue("held", undefined, { id: "mine" });
  const seen: FollowedTask[] = [];
  let lost = 0;
  const following = (async () => {
    const token = feed.token("mine", { result: true });
    const onLost = () => {
      lost += 1;
    };
    for await (const task of followTask(url, token, { onLost })) seen.push(task);
  })();
  await expect.poll(() => seen.at(-1)?.state).toBe("pending");
  await app.createWorker({ drain: 0 }).start();
  await expect.poll(() => calls.length).toBe(1);
  calls[0]?.ctx.progress(40, { file: 1 });
  await expect.poll(() => seen.at(-1)).toMatchObject({ percent: 40, detail: { file: 1 } });
  fed.cut();
  await expect.poll(() => lost).toBe(1);
  calls[0]?.end.resolve("done");
  await following;
  expect(seen.at(-1)).toEqual({
    ...{ state: "succeeded", ended: true, percent: 100, detail: { file: 1 }, result: "done" },
    ...{ status: "succeeded", statusText: "Done" },
  });
});

test("task feed: a token for an id and a tag opens the task only if it has both", async () => {
  await using fed = await serveFeed();
  const { app, feed, url } = fed;
  await app.tasks.enqueue("held", undefined, { id: "mine", tags: ["a"] });
  const first = (tag: string) => followTask(url, feed.token({ id: "mine", tag })).next();
  await expect(first("b")).rejects.toMatchObject({ status: 404 });
  for await (const { state } of followTask(url, feed.token({ id: "mine", tag: "a" }))) {
    expect(state).toBe("pending");
    break;
  }
  expect(() => feed.token({ id: undefined as never, tag: "a" })).toThrow(/id/);
});

test("task feed: a chosen id alone opens no task that has tags, and the log says why", async () => {
  await using fed = await serveFeed();
  const { app, feed, url } = fed;
  const warnings: string[] = [];
  onTestFinished(logEvents({ warn: (text) => void warnings.push(text) }));
  await app.tasks.enqueue("held", undefined, { id: "invoice-1", tags: ["acme"] });
  const token = feed.token("invoice-1", { cancel: true, approve: true, streams: ["text"] });
  const headers = { authorization: `Bearer ${token}` };
  const statusOf = async (query: string, method: string) =>
    (await feed.fetch(new Request(`http://localhost/?${query}`, { headers, method }))).status;
  await expect(followTask(url, token).next()).rejects.toMatchObject({ status: 404 });
  await expect(requestCancel(url, token)).rejects.toMatchObject({ status: 404 });
  expect(await statusOf("action=approve", "POST")).toBe(404);
  expect(await statusOf("stream=text&poll", "GET")).toBe(404);
  expect(warnings.filter((text) => text.includes("task feed"))).toEqual([
    expect.stringMatching(/invoice-1.*tags and a chosen id.*feed\.token\(\{ id, tag \}\)/),
  ]);

  const { id } = await app.tasks.enqueue("held", undefined, { tags: ["acme"] });
  for (const tasks of [id, { id: "invoice-1", tag: "acme" }]) {
    const { outcome } = await requestCancel(url, feed.token(tasks, { cancel: true }));
    expect(outcome).toBe("cancelled");
  }
});

test("task feed: a token is for one task, for its time, and of this secret", async () => {
  await using fed = await serveFeed();
  const { app, feed, url } = fed;
  await app.tasks.enqueue("held", undefined, { id: "mine" });
  const follow = async (token: string) => {
    for await (const { result } of followTask(url, token)) return `followed, ${result}`;
    return "ended";
  };
  expect(await follow(feed.token("mine"))).toBe("followed, undefined");
  const wrong = /The token is invalid or has expired/;
  const token = feed.token("mine");
  const forged = token.replace(
    /^[^.]+/,
    Buffer.from('{"id":"other","until":9e15}').toString("base64url"),
  );
  const foreign = createTaskFeed(app, { secret: "t".repeat(32) }).token("mine");
  const now = () => Date.now() - 7_200_000;
  const late = createTaskFeed(app, { secret: SECRET, clock: { now } as never }).token("mine");
  for (const each of [forged, foreign, late, "", "x.y"]) {
    await expect(follow(each)).rejects.toThrow(wrong);
  }
  await expect(follow(feed.token("none"))).rejects.toMatchObject({ status: 404 });
  const script = await fetch(`${url}/follow-task.js`);
  expect([script.status, await script.text()]).toEqual([
    200,
    expect.stringContaining("followTask"),
  ]);
});

test("task feed: all tasks of a page share a connection, each with its own end", async () => {
  await using fed = await serveFeed();
  const { app, feed, calls, url, connections } = fed;
  await app.createWorker({ concurrency: 20, drain: 0 }).start();
  const ids = Array.from({ length: 12 }, (_, n) => `t${n}`);
  for (const id of ids) await app.tasks.enqueue("held", undefined, { id });
  await expect.poll(() => calls.length).toBe(12);
  const seen = new Map<string, string>();
  const follow = async (id: string) => {
    for await (const { state } of followTask(url, feed.token(id))) seen.set(id, state);
    return seen.get(id);
  };
  const ends = ids.map(follow);
  const refused = follow("none").catch(({ status }) => status);
  await expect.poll(() => [...seen.values()]).toEqual(ids.map(() => "running"));
  expect(await refused).toBe(404);
  expect(connections()).toBe(1);
  await app.tasks.cancel("t0");
  await app.tasks.enqueue("held", undefined, { id: "late" });
  const late = follow("late");
  await expect.poll(() => seen.get("late")).toBe("running");
  fed.cut();
  for (const { end } of calls) end.resolve(undefined);
  expect(await Promise.all([late, ...ends.slice(1)])).toEqual(ids.map(() => "succeeded"));
  expect(seen.get("t0")).toMatch(/cancelled|succeeded/);
  await expect.poll(connections).toBe(0);
});

test("task feed: a secret that can be guessed, and tokens without an end, are refused", async () => {
  await using fed = await serveFeed();
  expect(() => createTaskFeed(fed.app, { secret: "short" })).toThrow(
    "secret must have at least 32 characters",
  );
  expect(() => fed.feed.token("a", { expiresIn: "1000d" as never })).toThrow(
    "expiresIn must be a duration",
  );
});
