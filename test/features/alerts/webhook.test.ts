import { expect, test, vi } from "vitest";
import { sendWith } from "../../../src/app/alerts/sender.ts";
import { postTo } from "../../../src/app/alerts/webhook.ts";
import {
  type AlertPost,
  createApp,
  defineSchedule,
  defineTask,
  type Store,
} from "../../../src/index.ts";
import { HttpClient, loadUndici } from "../../../src/kinds/http/http-client.ts";
import { createMetrics } from "../../../src/metrics/index.ts";
import { PassingStore } from "../../../src/store/passing-store.ts";
import { prefixRange } from "../../../src/store/range.ts";
import { StoreUnavailableError } from "../../../src/store/store-errors.ts";
import { testApp } from "../../../src/testing/index.ts";
import { noteEvents } from "../../support/events.ts";
import { HANG_MS } from "../../support/hang.ts";
import { createWorld } from "../../support/world.ts";
import { startReceiver } from "./receiver.ts";

const mail = () =>
  defineTask({ name: "mail", run: (to: string) => Promise.reject(new TypeError(`bad ${to}`)) });

async function setup() {
  const world = createWorld();
  const hook = await startReceiver();
  await loadUndici();
  const requests = vi.spyOn(HttpClient.prototype, "send");
  const link = { isDown: false, calls: 0 };
  const through = async <T>(call: () => Promise<T>) => {
    link.calls += 1;
    if (link.isDown) throw new StoreUnavailableError("Refused.", "no");
    return call();
  };
  class Linked extends PassingStore {
    override get: Store["get"] = (key) => through(() => this.below.get(key));
    override range: Store["range"] = (...all) => through(() => this.below.range(...all));
    override commit: Store["commit"] = (parts) => through(() => this.below.commit(parts));
  }
  const open = (beat = true) =>
    world.app([mail()], { alerts: hook.alerts, beat, decorate: (store) => new Linked(store) });
  /** Time stands still during requests. */
  const pass = async (seconds: number) => {
    for (let left = seconds; left > 0; left -= 1) {
      await world.clock.advance(1_000);
      await vi.dynamicImportSettled();
      await Promise.allSettled(requests.mock.results.map(({ value }) => value));
    }
  };
  const worker = async (beat = true) => {
    const app = await open(beat);
    await world.drive(app.createWorker().start());
    await pass(3);
    return app;
  };
  return {
    ...{ world, hook, link, open, pass, worker },
    [Symbol.asyncDispose]: async () => {
      link.isDown = false;
      requests.mockRestore();
      await world[Symbol.asyncDispose]();
      hook[Symbol.dispose]();
    },
  };
}

test("one post at the start and one at the end, across a new leader and a restart", async () => {
  await using s = await setup();
  const [first, second] = [await s.worker(), await s.worker()];
  const { id } = await first.tasks.enqueue("mail", "x", { queue: "nobody" });
  await s.pass(30);
  expect(s.hook.told()).toEqual(["error no-worker"]);
  expect(s.hook.posts[0]?.text).toContain("--queue nobody");
  await s.world.drive(first.close());
  await s.pass(90);
  await second.tasks.cancel(id);
  await s.world.drive(second.close());
  await s.worker();
  await s.pass(120);
  expect(s.hook.told()).toEqual(["error no-worker", "resolved no-worker"]);
});

test("a missing Beat and a missing store are posted once by many workers, and are metrics", async () => {
  await using s = await setup();
  for (let n = 0; n < 4; n += 1) await s.worker(false);
  using metrics = createMetrics(await s.open(), { clock: s.world.clock });
  await s.pass(20);
  expect(await metrics.text()).toContain('etask_findings{code="beat-missing"');
  s.link.isDown = true;
  await s.pass(60);
  expect(s.hook.told()).toEqual(["warning beat-missing", "error store-unavailable"]);
  expect(await metrics.text()).toContain('{code="store-unavailable",severity="error"');
  s.link.isDown = false;
  await s.pass(80);
  expect(s.hook.told().slice(2)).toEqual(["resolved store-unavailable"]);
});

test("the deputy posts an outage that took the poster with it", { tags: "long" }, async () => {
  await using s = await setup();
  const poster = await s.worker();
  for (let n = 0; n < 3; n += 1) await s.worker();
  await s.pass(40);
  await s.world.drive(poster.close());
  s.link.isDown = true;
  await s.pass(200);
  expect(s.hook.told()).toEqual(["error store-unavailable"]);
});

test("a producer posts that no worker is left, and makes no call while it is idle", async () => {
  await using s = await setup();
  const app = await s.open();
  const expectIdle = async () => {
    s.link.calls = 0;
    await s.pass(120);
    expect(s.link.calls).toBe(0);
  };
  await expectIdle();
  await app.tasks.enqueue("mail", "x");
  await s.pass(90);
  expect(s.hook.told()).toEqual(["error no-worker", "warning beat-missing"]);
  await expectIdle();
});

test("an app that only declares schedules posts that nothing starts them", async () => {
  await using s = await setup();
  const task = mail();
  const schedules = [defineSchedule({ name: "digest", task, input: "x", every: "1h" })];
  await s.world.app([task], { alerts: s.hook.alerts, schedules });
  await s.pass(60);
  expect(s.hook.told()).toEqual(["warning beat-missing"]);
});

test("a refused post is repeated, and neither URL nor error message gets out", async () => {
  await using s = await setup();
  using failed = noteEvents("etask:alert:failed");
  s.hook.refusals.push(429, "reset", 307);
  await (await s.worker()).tasks.enqueue("mail", "SECRET");
  await s.pass(120);
  expect(failed.seen).toEqual([{ reason: "status 429" }]);
  const { entries } = await s.world.store.range(prefixRange("beat/alerts/"));
  const stored = entries.map(({ key, value }) => `${key} ${Buffer.from(value)}`).join();
  await s.pass(120);
  expect(failed.seen).toHaveLength(3);
  expect(s.hook.told()).toEqual(["warning failed"]);
  expect(s.hook.posts[0]?.text).toContain("TypeError");
  expect(stored).toContain("TypeError");
  expect(JSON.stringify([failed.seen, s.hook.posts, stored])).not.toContain("SECRET");
});

test("an outage that retries hide is a post and a metric within a minute", async () => {
  await using s = await setup();
  using metrics = createMetrics(await s.worker(), { clock: s.world.clock });
  const run = () => Promise.reject(new Error("503"));
  const sync = defineTask({
    name: "sync",
    queue: "crm",
    retry: { attempts: 25, delay: "5s" },
    run,
  });
  await s.world.drive((await s.world.app([sync])).createWorker({ queues: ["crm"] }).start());
  await sync.delay();
  await s.pass(60);
  expect(s.hook.told()).toEqual(["warning retry-later"]);
  expect(await metrics.text()).toContain('{code="retry-later",severity="warning",queue="crm"} 1');
});

test("a silent webhook is given up", async () => {
  await using s = await setup();
  s.hook.refusals.push("silence");
  const post = postTo(s.hook.alerts.webhook, "{}", s.world.clock);
  await vi.waitUntil(() => s.hook.refusals.length === 0, HANG_MS);
  expect(await s.world.drive(post)).toEqual({ reason: "no answer within 10 s" });
});

test.each([
  ['{"errcode":300001,"errmsg":"SECRET"}', ["errcode 300001"]],
  ['{"code":"SECRET"}', ["code is neither 0 nor 200"]],
  ['{"errcode":0,"code":"200"}', []],
  ["ok", []],
  ["x".repeat(70_000), []],
])("an answer with status 200 is a warning if it has an error code: %#", async (body, reasons) => {
  await using s = await setup();
  using refused = noteEvents("etask:alert:refused");
  s.hook.refusals.push({ body });
  expect(await postTo(s.hook.alerts.webhook, "{}", s.world.clock)).toBeUndefined();
  const alert = { text: "", findings: [] };
  expect(await sendWith(() => new Response(body), alert, s.world.clock)).toBeUndefined();
  expect(refused.seen).toEqual([...reasons, ...reasons].map((reason) => ({ reason })));
});

test("a function is called again until it succeeds, by one of two workers", async () => {
  await using s = await setup();
  using failed = noteEvents("etask:alert:failed");
  const faults = [
    () => Promise.reject(new Error("cannot reach http://127.0.0.1/SECRET")),
    () => new Promise(() => {}),
    () => new Response("", { status: 503 }),
  ];
  const sent: AlertPost[] = [];
  const send = (alert: AlertPost) => faults.shift()?.() ?? sent.push(alert);
  const open = () => s.world.app([mail()], { alerts: { send } });
  const apps = [await open(), await open()];
  for (const app of apps) await s.world.drive(app.createWorker().start());
  await apps[0]?.tasks.enqueue("mail", "x");
  await s.pass(180);
  const reasons = ["cannot reach [URL]", "no answer within 10 s", "status 503"];
  expect(failed.seen).toEqual(reasons.map((reason) => ({ reason })));
  expect(sent).toMatchObject([{ findings: [{ code: "failed", status: "warning" }] }]);
});

test("a post names the inner step and the system's error, but no other words", async () => {
  await using s = await setup();
  const fail = () => Promise.reject(new Error("SECRET: No space left on device"));
  const renew = defineTask({ name: "renew", run: (_, ctx) => ctx.step("check", fail) });
  const rack = defineTask({ name: "rack", run: (_, ctx) => ctx.run(renew, undefined) });
  const rollout = defineTask({ name: "rollout", run: (_, ctx) => ctx.run(rack, undefined) });
  const app = await s.world.app([renew, rack, rollout], { alerts: s.hook.alerts });
  await s.world.drive(app.createWorker().start());
  await rollout.delay(undefined);
  await s.pass(40);
  const text = s.hook.posts.map((post) => post.text).join();
  expect(text).toContain("step rack/renew/check: Error: ENOSPC");
  expect(text).not.toContain("SECRET");
});

test("a test app takes no part", async () => {
  using hook = await startReceiver();
  const app = createApp({ store: "memory:", tasks: [mail()], alerts: hook.alerts });
  await using t = await testApp({ app });
  await t.skip("1m");
  expect((await t.app.store.range(prefixRange("beat/alerts/"))).entries).toEqual([]);
});

test.each([
  "http://127.0.0.1/SECRET",
  new URL("http://127.0.0.1/SECRET"),
  { url: "http://127.0.0.1/SECRET" },
  { webhook: "127.0.0.1/SECRET" },
  { send: "http://127.0.0.1/SECRET" },
  { webhook: "http://127.0.0.1/SECRET", send: () => {} },
  { webhook: "http://me:SECRET@127.0.0.1/" },
])("a wrong option is refused without showing it: %j", async (alerts) => {
  const error = await createApp({ store: "memory:", alerts: alerts as never }).catch((x) => x);
  expect(error.code).toBe("INVALID_OPTIONS");
  expect(error.message).not.toContain("SECRET");
});
