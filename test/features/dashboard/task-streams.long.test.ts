/** The streams of tasks, through the feed and the dashboard. */

import { readFile } from "node:fs/promises";
import { createRequire } from "node:module";
import { expect, onTestFinished, test } from "vitest";
import {
  createClient,
  followStream,
  followTask,
  type StreamEvent,
} from "../../../src/client/index.ts";
import { encrypt } from "../../../src/codec/index.ts";
import {
  createDashboard,
  createTaskFeed,
  type DashboardOptions,
  type Redact,
} from "../../../src/dashboard/index.ts";
import {
  type App,
  again,
  createApp,
  defineSignal,
  defineStream,
  defineTask,
  type Store,
} from "../../../src/index.ts";
import { createMemoryStorage } from "../../../src/store/memory/index.ts";
import { PassingStore } from "../../../src/store/passing-store.ts";
import { createVirtualClock } from "../../../src/testing/index.ts";
import { defineTeller } from "../../support/teller.ts";
import { SECRET, serveFeed } from "./served-feed.ts";
import { JUDGE, openPage, serveDashboard, startBrowser } from "./support.ts";

const streams = ["answer"];
const codec = encrypt({ keys: [btoa(SECRET)] });
const poll = <T>(read: () => T) => expect.poll(() => read());

/** The values of chunks, and "reset". */
async function read(events: AsyncIterable<StreamEvent<unknown>>, seen: unknown[] = []) {
  for await (const event of events) seen.push(event.type === "chunk" ? event.value : event.type);
  return seen;
}

/** The task of `begin`. */
const OWN = { id: "a", tag: "acme" };

async function begin(app: App) {
  await app.createWorker().start();
  return app.tasks.enqueue("teller", { card: "4242" }, { id: "a", tags: ["acme"] });
}

test("followStream: each event comes once, across lost connections, renewals and retries", async () => {
  const [{ task, tell }, clock] = [defineTeller(), createVirtualClock()];
  await using fed = await serveFeed({ tasks: [task] }, clock);
  await begin(fed.app);
  const token = () => fed.feed.token(OWN, { streams: [defineStream("answer")], expiresIn: "1m" });
  const [reader, seen] = [followStream(fed.url, token, "answer"), []];
  const reading = read(reader, seen);
  const stop = new AbortController();
  onTestFinished(() => stop.abort());
  const join = () => followTask(fed.url, token, { signal: stop.signal }).next();
  const expected: unknown[] = [];
  for (const disturb of [() => {}, fed.cut, () => clock.advance(61_000), join]) {
    const chunks = ["same", "same", "\n\ndata: \u2028", null, 0];
    tell(...chunks);
    await disturb();
    expected.push(...chunks);
    await poll(() => seen).toEqual(expected);
  }
  await poll(fed.connections).toBe(1);
  tell("fail", "again", "end");
  expect(await reading).toEqual([...expected, "reset", "again"]);
  expect(reader.ended).toBe("succeeded");
  expect(await read(followStream(fed.url, token, "answer"))).toEqual(["again"]);
  await poll(fed.connections).toBe(0);
});

test("followStream: a slow reader stops receiving, and misses nothing", async () => {
  const { task, tell } = defineTeller();
  await using fed = await serveFeed({ tasks: [task] });
  await begin(fed.app);
  const numbers = Array.from({ length: 12_000 }, (_, index) => index);
  tell(...numbers);
  const seen: unknown[] = [];
  for await (const event of followStream(fed.url, fed.feed.token(OWN, { streams }), "answer")) {
    if (seen.push(Object(event).value) > 1) continue;
    await poll(fed.connections).toBe(0);
    tell("end");
  }
  expect(seen).toEqual(numbers);
});

test("followStream: a token opens only the streams that it names, of its own tasks", async () => {
  const { task, tell } = defineTeller();
  await using fed = await serveFeed({ tasks: [task] });
  const { app, feed, url } = fed;
  tell("first", "end");
  await (await begin(app)).result();
  const outcome = (token: string, options = {}, name = "answer") =>
    read(followStream(url, token, name, options)).catch(({ status }) => status);
  const own = feed.token(OWN, { streams });
  const [acme = "", other = ""] = ["acme", "other"].map((tag) => feed.token({ tag }, { streams }));
  expect(await outcome(acme, { id: "a" })).toEqual(["first"]);
  expect(await outcome(acme)).toBe(400);
  expect(await outcome(own, { after: "nonsense" })).toBe(400);
  expect(await outcome(own, {}, "notes")).toBe(403);
  expect(await outcome(feed.token(OWN, { result: true }))).toBe(403);
  expect(await outcome(other, { id: "a" })).toBe(404);
  expect(await outcome(other, { id: "a", after: "nonsense" })).toBe(404);
  expect(() => feed.token(OWN, { streams: "answer" as never })).toThrow("must be a list");
  expect(() => feed.token(OWN, { streams: ["a b"] })).toThrow('"a b"');

  const signedBy = Date.now();
  await app.tasks.remove("a");
  await poll(Date.now).toBeGreaterThan(signedBy);
  tell("second", "end");
  await (await app.tasks.enqueue("teller", 1, { id: "a" })).result();
  expect([await outcome(own), await outcome(acme, { id: "a" })]).toEqual([404, 404]);
  expect(await outcome(feed.token("a", { streams }))).toEqual(["second"]);
});

test("followStream: a cursor that a loop has left behind is refused", async () => {
  const loop = defineTask({
    name: "loop",
    async run(round: number, ctx) {
      await ctx.step("write", () => ctx.stream(defineStream("answer")).write(round));
      if (round === 1) await ctx.waitFor(defineSignal("go"));
      return round < 300 ? again(round + 1) : round;
    },
  });
  await using fed = await serveFeed({ tasks: [loop] });
  await fed.app.createWorker().start();
  const handle = await loop.delay(1);
  const follow = (after?: string) =>
    followStream(fed.url, fed.feed.token(handle.id, { streams }), "answer", { after });
  const events = follow()[Symbol.asyncIterator]();
  const { cursor } = (await events.next()).value;
  await events.return?.();
  await handle.signal(defineSignal("go"));
  await handle.result();
  await expect(read(follow(cursor))).rejects.toMatchObject({ status: 410 });
  expect((await read(follow())).at(-1)).toBe(300);
});

class WatchedStore extends PassingStore {
  watches = 0;

  override async *watch(...[range, options]: Parameters<Store["watch"]>) {
    const count = Number(range.start.startsWith("stream/"));
    this.watches += count;
    try {
      yield* super.watch(range, options);
    } finally {
      this.watches -= count;
    }
  }
}

test("feed.fetch: a silent stream ends by itself, and one that is left frees its watch", async () => {
  const [store, clock] = [new WatchedStore(createMemoryStorage().open()), createVirtualClock()];
  await using fed = await serveFeed({ store }, clock);
  const { id } = await fed.app.tasks.enqueue("held", undefined);
  const headers = { authorization: `Bearer ${fed.feed.token(id, { streams })}` };
  const get = () => fed.feed.fetch(new Request(`${fed.url}?stream=answer`, { headers }));
  const unread = await get();
  await poll(() => store.watches).toBe(1);
  await unread.body?.cancel();
  await poll(() => store.watches).toBe(0);
  const text = (await get()).text();
  await clock.advance(5_000);
  expect(await text).toBe('data: {"type":"open"}\n\n');
});

/** Asks for the stream without a client. */
const ROUTES = {
  feed(app: App, query = "", more = {}) {
    const feed = createTaskFeed(app, { secret: SECRET });
    const headers = { authorization: `Bearer ${feed.token(OWN, { streams })}`, ...more };
    return feed.fetch(new Request(`http://localhost/?stream=answer${query}`, { headers }));
  },
  dashboard(app: App, query = "", headers = {}, options: Partial<DashboardOptions> = {}) {
    const url = `http://localhost/api/stream?id=a&name=answer${query}`;
    return createDashboard(app, { authorize: () => "all", ...options }).fetch(
      new Request(url, { headers }),
    );
  },
};

test.each(Object.entries(ROUTES))("%s: events continue after Last-Event-ID", async (_, get) => {
  const [{ task, tell }, storage] = [defineTeller(), createMemoryStorage()];
  await using app = await createApp({ store: storage.open(), tasks: [task], codec });
  expect((await get(app)).status).toBe(404);
  tell("one", "two", "three", "end");
  await (await begin(app)).result();
  const ids = (await (await get(app)).text()).match(/(?<=^id: ).+/gm) ?? [];
  const rest = await (await get(app, `&after=${ids[0]}`, { "last-event-id": ids[1] })).text();
  expect(rest.match(/(?<=^data: ).+/gm)?.map((data) => JSON.parse(data))).toMatchObject([
    { type: "open" },
    { type: "chunk", value: "three", cursor: ids[2] },
    { type: "end", state: "succeeded" },
  ]);
  expect((await get(app, "&after=nonsense")).status).toBe(400);
  await using keyless = await createApp({ store: storage.open(), logger: false });
  const refused = await get(keyless);
  expect(refused.ok ? await refused.text() : `"status":${refused.status}`).toContain(
    '"status":409',
  );
});

test("dashboard: a stream needs payloads, and is hidden where redact applies", async () => {
  const { task, tell } = defineTeller();
  await using app = await createApp({ store: "memory:", tasks: [task], codec });
  tell("harmless", { card: "4242" }, "end");
  await (await begin(app)).result();
  const get = (options: Partial<DashboardOptions>) => ROUTES.dashboard(app, "", {}, options);
  expect((await get({ authorize: () => ["read"] })).status).toBe(403);
  for (const part of ["input", "result"]) {
    const redact: Redact = (each) =>
      Object(each.input).card ? { ...each, [part]: "hidden" } : each;
    expect((await get({ redact })).status).toBe(403);
  }
  const inPlace = await get({
    redact: (each) => {
      delete Object(each.result).card;
      return each;
    },
  });
  expect((await inPlace.text()).match(/harmless|"4242"|"status":403/g)).toEqual([
    "harmless",
    '"status":403',
  ]);
  expect(await (await get({ redact: (each) => each })).text()).toContain('"4242"');
});

test("a shown child reaches the parent's token, unless redact hides it in the dashboard", async () => {
  const child = defineTask({
    name: "child",
    run: (it: string, ctx) => ctx.stream("answer").write(it),
  });
  const parent = defineTask({
    name: "parent",
    async run(_: null, ctx) {
      await ctx.run(child, "private");
      await ctx.run(child, "shown", { as: "tool", streams: true });
    },
  });
  await using app = await createApp({ store: "memory:", tasks: [parent, child], codec });
  await app.createWorker().start();
  await (await parent.delay(null, { id: "a", tags: ["acme"] })).result();
  const chunksOf = async (response: Promise<Response> | Response) =>
    ((await (await response).text()).match(/(?<=^data: ).+/gm) ?? [])
      .map((data) => JSON.parse(data))
      .slice(1);
  const all = [{ value: "shown", task: "a/tool", step: "tool" }, { type: "end" }];
  for (const get of Object.values(ROUTES)) {
    for (const query of ["", "&poll=1"]) expect(await chunksOf(get(app, query))).toMatchObject(all);
  }
  const redact: Redact = (each) => (each.name === "child" ? { ...each, result: "hidden" } : each);
  expect(await chunksOf(ROUTES.dashboard(app, "", {}, { redact }))).toMatchObject([
    { status: 403 },
  ]);
});

test("dashboard: the task's page and the client follow a stream", async () => {
  const { task, tell } = defineTeller();
  await using served = await serveDashboard([task]);
  const handle = await begin(served.app);
  await using browser = await startBrowser();
  await using opened = await openPage(browser, `${served.url}#/task/a`);
  const { page } = opened;
  const shown = (name = "answer") =>
    page.getByRole("log", { name: `Stream ${name}` }).textContent();
  const [reader, seen] = [createClient({ url: served.url }).stream("a", "answer"), []];
  const reading = read(reader, seen);
  tell("<b>one ");
  await poll(shown).toBe("<b>one ");
  await page.evaluate(await readFile(createRequire(import.meta.url).resolve("axe-core"), "utf8"));
  expect(await page.evaluate(JUDGE)).toEqual({ violations: [], tooWide: 0 });
  expect(opened.faults).toEqual([]);
  await (await served.stop())();
  tell("two");
  await poll(shown).toBe("<b>one two");
  await poll(() => seen.length).toBe(2);
  tell("fail", "three");
  await poll(shown).toBe("three");
  tell("fail");
  expect([await reading, reader.ended]).toEqual([["<b>one ", "two", "reset", "three"], "failed"]);

  await served.app.tasks.retry(handle.id);
  tell(...Array(11).fill("x".repeat(10_000)), "last", "end");
  await poll(shown).toMatch(/^Only the end is shown\..* streamx{99996}last$/);
  await page.getByRole("combobox", { name: "Stream" }).selectOption("notes");
  await poll(() => shown("notes")).toBe('{"private":true}\n');
});
