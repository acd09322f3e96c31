/** The page, `doctor` and the alert name the same cause, with its consequences beneath it. */
import { randomBytes } from "node:crypto";
import { once } from "node:events";
import { expect, test, vi } from "vitest";
import type { App } from "../../../src/app/app.ts";
import { byCause } from "../../../src/base/collections/by-cause.ts";
import type { Overview } from "../../../src/client/index.ts";
import { encrypt } from "../../../src/codec/index.ts";
import { ViewCache } from "../../../src/dashboard/view-cache.ts";
import { VIEWS } from "../../../src/dashboard/views/views.ts";
import { causesFirst, examineWork } from "../../../src/diagnosis/examine.ts";
import type { Finding } from "../../../src/diagnosis/finding.ts";
import { defineTask, snooze } from "../../../src/index.ts";
import { HttpClient, loadUndici } from "../../../src/kinds/http/http-client.ts";
import { rpcTask } from "../../../src/kinds/rpc/index.ts";
import { createWorld, type World } from "../../support/world.ts";
import { startReceiver } from "./receiver.ts";

const SECRET = "hunter2@example.com";
const RETRY = { attempts: 4, backoff: () => "12s" };

function fail(code: string, message = ""): never {
  throw Object.assign(new Error(`${message} for ${SECRET}`), { code });
}

type Tasks = Parameters<World["app"]>[0];

async function start(world: World, tasks: Tasks, worker = {}, options = {}): Promise<App> {
  const app = await world.app(tasks, options);
  await world.drive(app.createWorker(worker).start());
  return app;
}

/** A worker on which `job` fails for some inputs. */
function startJobs(world: World, worker: object, fails: (n: number) => boolean, retry = RETRY) {
  const run = (n: number) => (fails(n) ? fail("EACCES") : SECRET);
  return start(world, [defineTask({ name: "job", retry, run })], worker);
}

interface Incident {
  readonly name: string;
  /** Each group as its codes, the cause first. */
  readonly groups: readonly string[];
  readonly names: readonly string[];
  /** Two tasks of type `job` are enqueued in each second. */
  readonly isBusy?: true;
  readonly hasNoBeat?: true;
  stage(world: World): Promise<unknown>;
}

const INCIDENTS: readonly Incident[] = [
  {
    name: "a broken worker",
    groups: ["failures-on-worker failed"],
    names: ["worker bad", "EACCES"],
    isBusy: true,
    stage: async (world) => {
      for (const name of ["good", "bad"])
        await startJobs(world, { name }, () => name === "bad", { ...RETRY, attempts: 1 });
    },
  },
  {
    name: "a bad release",
    groups: ["failures-on-release failed"],
    names: ["release v2", "EACCES"],
    isBusy: true,
    stage: async (world) => {
      for (const release of ["v1", "v2"])
        await startJobs(world, { release }, () => release === "v2", { ...RETRY, attempts: 1 });
    },
  },
  {
    name: "a tenant's tag",
    groups: ["failures-on-tag failed retry-later"],
    names: ["tenant:2", "EACCES"],
    isBusy: true,
    stage: (world) => startJobs(world, {}, (n) => n % 5 === 2),
  },
  {
    name: "a service that fails a step, and with it the workflow",
    groups: ["failed"],
    names: ["status 503", "charge"],
    stage: async (world) => {
      const run = () => fail(SECRET, "Request failed with status code 503");
      const charge = defineTask({ name: "charge", retry: { attempts: 1 }, run });
      const order = defineTask({ name: "order", run: (_: string, ctx) => ctx.run(charge) });
      await start(world, [charge, order]);
      await order.delay(SECRET);
    },
  },
  {
    name: "two errors at the same time",
    groups: ["failed", "failed"],
    names: ["EACCES", "23505"],
    stage: async (world) => {
      const tasks = ["EACCES", "23505"].map((code, n) =>
        defineTask({ name: `t${n}`, retry: { attempts: 1 }, run: () => fail(code) }),
      );
      await start(world, tasks);
      for (const task of tasks) await task.delay();
    },
  },
  {
    name: "a node that is off",
    groups: ["agent-away task-late"],
    names: ["agent node-9, which is offline"],
    stage: async (world) => {
      const route = { agent: () => "node-9", method: "wipe" };
      const task = rpcTask<string, void>({ name: "wipe", ...route, warnAfter: "5s" });
      await start(world, [task]);
      await task.delay(SECRET);
    },
  },
  {
    name: "a missing key",
    groups: ["key-missing"],
    names: ["worker keyless"],
    stage: async (world) => {
      const codec = () => ({ codec: encrypt({ keys: [randomBytes(32).toString("base64")] }) });
      const sync = () => defineTask({ name: "sync", run: (_: string) => {} });
      await start(world, [sync()], { name: "keyless" }, codec());
      await (await world.app([sync()], codec())).tasks.enqueue("sync", SECRET);
    },
  },
  {
    name: "no Beat",
    groups: ["beat-missing no-beat schedule-late"],
    names: ["Beat is running"],
    hasNoBeat: true,
    stage: async (world) => {
      const task = defineTask({ name: "remind", run: (_: string) => {} });
      const app = await start(world, [task], {}, { beat: false });
      await app.schedules.create("often", { task: "remind", input: SECRET, every: "5s" });
      await task.delay(SECRET, { in: "1s" });
    },
  },
  {
    name: "a paused queue",
    groups: ["paused schedule-skips"],
    names: ["queue mail"],
    stage: async (world) => {
      const task = defineTask({ name: "send", queue: "mail", run: (_: string) => {} });
      const app = await start(world, [task], { queues: ["mail"] });
      await app.queues.pause("mail");
      await app.schedules.create("often", { task: "send", input: SECRET, every: "5s" });
    },
  },
  {
    name: "a task that hangs and holds the only permit",
    groups: ["running-too-long limit"],
    names: ["etask tasks get hung", "limit erp"],
    stage: async (world) => {
      const task = defineTask({
        ...{ name: "sync", limit: { across: "erp", running: 1 }, warnAfter: "50s" },
        run: (_: string, { signal }) => once(signal, "abort"),
      });
      await start(world, [task], { drain: 0 });
      await task.delay(SECRET, { id: "hung" });
      await world.clock.advance(1_000);
      await task.delay(SECRET, { warnAfter: "1h" });
    },
  },
  {
    name: "a task that keeps snoozing",
    groups: ["task-late"],
    names: ["poll"],
    stage: async (world) => {
      const task = defineTask({
        ...{ name: "poll", warnAfter: "20s" },
        run: async (_: string, ctx) => {
          await ctx.progress(1, SECRET);
          return snooze("1500ms", SECRET);
        },
      });
      await start(world, [task]);
      await task.delay(SECRET);
    },
  },
];

async function overview({ clock }: World, app: App, rights: ("read" | "payloads")[]) {
  const visitor = { rights: new Set(rights), user: undefined };
  const view = VIEWS.overview as NonNullable<typeof VIEWS.overview>;
  const request = { name: "overview", view, query: new URLSearchParams(), visitor };
  return (JSON.parse((await new ViewCache(app, clock).read(request)).text) as Overview).concerns;
}

function groupsOf(all: readonly Pick<Overview["concerns"][0], "key" | "code" | "causedBy">[]) {
  return byCause(all, ({ key }) => key).map(({ cause, consequences }) =>
    [cause.code, ...consequences.map(({ code }) => code).sort()].join(" "),
  );
}

test.each(INCIDENTS)("one cause: $name", async ({ stage, groups, names, isBusy, hasNoBeat }) => {
  using hook = await startReceiver();
  await using world = createWorld();
  await loadUndici();
  using requests = vi.spyOn(HttpClient.prototype, "send");
  await stage(world);
  const idle = defineTask({ name: "idle", run: () => {} });
  const options = { alerts: hook.alerts, beat: !hasNoBeat };
  const app = await start(world, [idle], { queues: ["idle"] }, options);
  for (let n = 0; n < 150; n += 1) {
    if (isBusy) await world.drive(app.tasks.enqueue("job", n, { tags: [`tenant:${n % 5}`] }));
    await world.clock.advance(500);
    await vi.dynamicImportSettled();
    await Promise.allSettled(requests.mock.results.map(({ value }) => value));
  }
  const found: Finding[] = [];
  for await (const finding of examineWork(app, "memory:", world.clock)) found.push(finding);
  const doctor = causesFirst(found).filter(({ level }) => level !== "ok");
  const page = await overview(world, app, ["read", "payloads"]);
  const restricted = await overview(world, app, ["read"]);
  for (const reader of [doctor, page, restricted]) expect(groupsOf(reader)).toEqual(groups);
  expect(restricted.map(({ key }) => key)).toEqual(page.map(({ key }) => key));
  expect(JSON.stringify([hook.posts, restricted])).not.toContain("hunter2");
  expect(JSON.stringify(restricted)).not.toContain("node-9");

  const codes = hook.posts.flatMap(({ findings }) => findings.map(({ code }) => code));
  expect(codes.sort()).toEqual(groups.join(" ").split(" ").sort());
  const alert = hook.posts.at(-1)?.text ?? "";
  const heads = [...alert.matchAll(/^[A-Z]+ ([\w-]+):/gm)].map(([, code]) => code);
  expect(heads).toEqual(groups.map((group) => group.split(" ")[0]));
  for (const said of [doctor, page, hook.posts])
    for (const name of names) expect(JSON.stringify(said)).toContain(name);
});
