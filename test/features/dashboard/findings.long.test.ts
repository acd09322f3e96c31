/** The overview, the doctor, the log and `why` name each incident alike, within a minute. */
import { expect, test } from "vitest";
import type { App } from "../../../src/app/app.ts";
import type { ErrorList, KindList, Overview } from "../../../src/client/index.ts";
import { ViewCache } from "../../../src/dashboard/view-cache.ts";
import { VIEWS } from "../../../src/dashboard/views/views.ts";
import { examineWork } from "../../../src/diagnosis/examine.ts";
import type { Finding } from "../../../src/diagnosis/finding.ts";
import { FinalError } from "../../../src/index.ts";
import { rpcTask } from "../../../src/kinds/rpc/index.ts";
import { PassingStore } from "../../../src/store/passing-store.ts";
import { prefixRange } from "../../../src/store/range.ts";
import { defineTask } from "../../../src/task/define/task.ts";
import { diagnose } from "../../support/diagnose.ts";
import { noteEvents } from "../../support/events.ts";
import { defineHeldTask } from "../../support/tasks.ts";
import { createWorld, type World } from "../../support/world.ts";

async function look<Each>(world: World, app: App, name: string, payloads = true): Promise<Each> {
  const view = VIEWS[name];
  if (!view) throw new Error(`There is no ${name}.`);
  const rights = new Set(payloads ? (["read", "payloads"] as const) : (["read"] as const));
  const request = {
    name,
    view,
    query: new URLSearchParams(),
    visitor: { rights, user: undefined },
  };
  return JSON.parse((await new ViewCache(app, world.clock).read(request)).text) as Each;
}

async function doctor({ clock }: World, app: App): Promise<Finding[]> {
  const findings: Finding[] = [];
  for await (const finding of examineWork(app, "memory:", clock)) findings.push(finding);
  return findings.filter(({ level }) => level !== "ok");
}

const many = (length: number) => Array.from({ length }, (_, n) => n);

async function working(world: World, tasks: Parameters<World["app"]>[0], concurrency = 4) {
  const app = await world.app(tasks);
  await app.createWorker({ concurrency }).start();
  return app;
}

function refused(): never {
  const cause = Object.assign(new Error("connect"), { code: "ECONNREFUSED" });
  throw new TypeError("fetch failed", { cause });
}

interface Incident {
  readonly name: string;
  readonly says: RegExp;
  /** The code that `why` gives for the task of the finding. */
  readonly why?: string;
  /** The incident stops the Beat, which writes the log. */
  readonly isUnlogged?: true;
  /** Causes the incident, and returns what ends it. */
  stage(world: World): Promise<() => unknown>;
}

const INCIDENTS: readonly Incident[] = [
  {
    name: "a deploy forgets a task type",
    says: /^3 invoice\.pdf tasks are waiting for a worker that knows the task type/,
    why: "unknown-kind",
    stage: async (world) => {
      const app = await working(world, [defineTask({ name: "other", run: () => {} })]);
      for (const n of many(3)) await app.tasks.enqueue("invoice.pdf", n);
      return () => working(world, [defineTask({ name: "invoice.pdf", run: () => {} })]);
    },
  },
  {
    name: "two handlers hang in all slots",
    says: /^5 export tasks are waiting for a free slot.* and 1 more have been running for \d+s/,
    why: "places-taken",
    stage: async (world) => {
      let isHung = true;
      const run = async () => {
        while (isHung) await world.clock.sleep(1_000);
      };
      const task = defineTask({ name: "export", warnAfter: "45s", run });
      await working(world, [task], 2);
      await task.delayMany(many(7).map(() => undefined));
      return () => {
        isHung = false;
      };
    },
  },
  {
    name: "a task hangs with the only permit",
    says: /^2 migrate tasks are waiting for the limit migrate.* has been running for \d+s/,
    why: "limit",
    stage: async (world) => {
      const run = (ms: number) => world.clock.sleep(ms);
      const task = defineTask({ name: "migrate", warnAfter: "45s", limit: { running: 1 }, run });
      await working(world, [task]);
      for (const ms of [70_000, 1, 1]) await task.delay(ms);
      return () => {};
    },
  },
  {
    name: "a budget is lowered below the cost of tasks",
    says: /^2 ask tasks are waiting for a higher budget llm.* costs 80, but budget llm allows 50/,
    why: "over-budget",
    stage: async (world) => {
      const limit = { across: "llm", starts: "200/1m", cost: (tokens: number) => tokens };
      const task = defineTask({ name: "ask", limit, run: (_: number) => {} });
      const app = await working(world, [task]);
      await app.limits.set("llm", { starts: "50/1m" });
      await task.delayMany([80, 80, 10]);
      return () => app.limits.set("llm", { starts: "200/1m" });
    },
  },
  {
    name: "a limit stays paused",
    says: /^4 sms tasks are waiting for the limit carrier, which is paused.*: maintenance/,
    why: "limit-paused",
    stage: async (world) => {
      const limit = { across: "carrier", running: 5 };
      const task = defineTask({ name: "sms", limit, run: (_: number) => {} });
      const app = await working(world, [task]);
      await app.limits.pause("carrier", { reason: "maintenance" });
      await task.delayMany(many(4));
      return () => app.limits.resume("carrier");
    },
  },
  {
    name: "two workflows wait for each other's permits",
    says: /waiting for the limit .* is late.*Deadlock/,
    why: "limit",
    stage: async (world) => {
      const limitOf = (across: string) => ({ across, unfinished: 1 });
      const steps = ["b", "a"].map((held) =>
        defineTask({ name: `use.${held}`, limit: limitOf(held), run: () => {} }),
      );
      const flows = steps.map((step, n) =>
        defineTask({
          name: `flow.${n}`,
          limit: limitOf(n === 0 ? "a" : "b"),
          run: async (_: unknown, ctx) => {
            await ctx.sleep("meet", "1s");
            await ctx.run(step);
          },
        }),
      );
      const app = await working(world, [...steps, ...flows]);
      for (const flow of flows) await flow.delay(1);
      return () => app.limits.set("a", { unfinished: 2 });
    },
  },
  {
    name: "a database refuses connections, and the retries are behind many delayed tasks",
    says: /^TypeError \(ECONNREFUSED\): 6 sync tasks are waiting for a retry.*failed once: TypeError: fetch failed \(ECONNREFUSED\)/,
    why: "retry-later",
    stage: async (world) => {
      let isDown = true;
      const retry = { attempts: 5, backoff: () => "80s" };
      const task = defineTask({ name: "sync", retry, run: (_: number) => isDown && refused() });
      await working(world, [task]);
      await task.delayMany(many(400), { in: "75s" });
      await task.delayMany(many(6));
      return () => {
        isDown = false;
      };
    },
  },
  {
    name: "a step of a workflow fails again and again",
    says: /^TypeError \(ECONNREFUSED\): 2 order tasks are waiting for a retry.*fetch failed/,
    why: "steps",
    stage: async (world) => {
      let isDown = true;
      const task = defineTask({
        name: "order",
        retry: { attempts: 5, backoff: () => "80s" },
        run: (_: number, ctx) => ctx.step("charge", () => isDown && refused()),
      });
      await working(world, [task]);
      await task.delayMany(many(2));
      return () => {
        isDown = false;
      };
    },
  },
  {
    name: "tasks time out in a queue whose worker has left since",
    says: /^TimeoutError \(ATTEMPT_TIMEOUT.*\): 2 render tasks failed, the first \d+s ago.*its last attempt timed out/,
    why: "failed",
    stage: async (world) => {
      const task = defineTask({
        ...{ name: "render", queue: "gpu", timeout: "1s" },
        run: (_: number, { signal }) => world.clock.sleep(60_000, signal),
      });
      const app = await working(world, [task]);
      const worker = app.createWorker({ queues: ["gpu"] });
      await worker.start();
      const handles = await task.delayMany(many(2));
      for (const handle of handles) await world.drive(handle.settle());
      await world.drive(worker.stop());
      return () => Promise.all(handles.map(({ id }) => app.tasks.remove(id)));
    },
  },
  {
    name: "codes expire behind a rate limit",
    says: /^4 otp tasks expired, the first \d+s ago.*it was not started in time/,
    why: "expired",
    stage: async (world) => {
      const limit = { starts: "1/1h" };
      const task = defineTask({ name: "otp", limit, expiresIn: "5s", run: (_: number) => {} });
      const app = await working(world, [task]);
      const handles = await task.delayMany(many(5));
      return () => Promise.all(handles.map(({ id }) => app.tasks.remove(id)));
    },
  },
  {
    name: "tasks name a node that has never registered",
    says: /^3 tasks are waiting for agent node-9, .* is offline/,
    why: "agent-away",
    stage: async (world) => {
      const task = rpcTask<number, void>({ name: "wipe", agent: () => "node-9", method: "wipe" });
      const app = await working(world, [task]);
      const handles = await task.delayMany(many(3));
      return () => Promise.all(handles.map(({ id }) => app.tasks.cancel(id)));
    },
  },
  {
    name: "no node has the labels that tasks ask for",
    says: /^2 tasks are waiting for an agent, the oldest for \d+s.*labels role=gpu/,
    why: "no-such-agent",
    stage: async (world) => {
      const agent = () => ({ labels: { role: "gpu" } });
      const task = rpcTask<number, void>({ name: "train", agent, method: "train" });
      const app = await working(world, [task]);
      const handles = await task.delayMany(many(2));
      return () => Promise.all(handles.map(({ id }) => app.tasks.cancel(id)));
    },
  },
  {
    name: "a schedule skips every run",
    says: /^schedule report has skipped \d runs?, the first \d+s ago\. Its previous run had not ended/,
    stage: async (world) => {
      const { task } = defineHeldTask("report");
      const app = await working(world, [task]);
      await app.schedules.create("report", { task: "report", every: "10s" });
      return () => app.schedules.remove("report");
    },
  },
  {
    name: "workers run without a Beat",
    says: /^2 tasks are waiting for the Beat to queue them.*No Beat is running/,
    why: "no-beat",
    isUnlogged: true,
    stage: async (world) => {
      const task = defineTask({ name: "remind", run: (_: number) => {} });
      const app = await world.app([task], { beat: false });
      await app.createWorker().start();
      await task.delayMany(many(2), { in: "1s" });
      return async () => (await world.app()).createBeat().start();
    },
  },
];

test.each(INCIDENTS)("incident: $name", async ({ stage, says, why, isUnlogged }) => {
  await using world = createWorld();
  using logged = noteEvents("etask:beat:finding");
  const end = await stage(world);
  const app = await world.app([], { beat: false });
  await world.clock.advance(60_000);
  const findings = await doctor(world, app);
  const { concerns } = await look<Overview>(world, app, "overview");
  expect(
    concerns.map(({ level, check, text, advice }) => [level, check, text.toLowerCase(), advice]),
  ).toEqual(
    findings.map(({ level, check, message, advice }, n) => [
      level,
      check,
      `${message.toLowerCase()}.`,
      // The overview leaves the cancel of a hanging task to the finding about that task.
      concerns[n]?.causedBy && advice?.includes("hangs, cancel it") ? undefined : advice,
    ]),
  );
  const [finding] = findings;
  expect(finding).toMatchObject({
    message: expect.stringMatching(says),
    since: expect.any(Date),
    advice: expect.stringContaining("etask "),
  });
  expect(finding?.task && (await app.tasks.why(finding.task)).reasons[0].code).toBe(why);
  expect(logged.seen.filter((event) => says.test(event.finding)).length > 0).toBe(!isUnlogged);

  await end();
  await world.clock.advance(45_000);
  expect(await doctor(world, app)).toEqual([]);
  const resolved = logged.seen.filter((event) => event.resolved);
  expect(2 * resolved.length).toBe(logged.seen.length);
});

test("findings: a busy system with a backlog, a limit and occasional errors has none", async () => {
  await using world = createWorld();
  const task = defineTask({
    name: "busy",
    limit: { running: 3 },
    retry: { attempts: 3, backoff: () => "50s" },
    run: async (n: number, { attempt }) => {
      await world.clock.sleep(2_000);
      if (n % 50 === 49 && attempt === 1) refused();
    },
  });
  const app = await working(world, [task]);
  await world.drive(task.delayMany(many(300)));
  for (const _ of many(12)) {
    await world.clock.advance(15_000);
    expect(await diagnose(app.store, world.clock)).toEqual([]);
  }
});

test("findings: runs that were missed stay visible after the schedule has caught up", async () => {
  await using world = createWorld();
  const task = defineTask({ name: "tick", run: () => {} });
  const app = await world.app([task]);
  await app.schedules.create("tick", { task: "tick", every: "1m" });
  await world.clock.advance(300_000);
  expect(await doctor(world, app)).toContainEqual(
    expect.objectContaining({ message: expect.stringContaining("tick has not started the run") }),
  );
  await app.createWorker().start();
  await world.clock.advance(70_000);
  expect(await doctor(world, app)).toMatchObject([
    { message: expect.stringMatching(/tick has skipped \d runs.*No Beat was running/) },
  ]);
});

test("errors: attempts that will be retried are grouped by cause, and hidden without the right", async () => {
  await using world = createWorld();
  const task = defineTask({
    name: "call",
    retry: { attempts: 2, backoff: () => "5m" },
    run: (code: string) => {
      const options = { cause: Object.assign(new Error(""), { code }) };
      throw code === "EBAD" ? new FinalError("secret", options) : new Error("secret", options);
    },
  });
  const app = await working(world, [task]);
  await task.delayMany(["ECONNREFUSED", "ETIMEDOUT", "ETIMEDOUT", "EBAD"]);
  await world.clock.advance(40_000);
  const { groups, retrying } = await look<ErrorList>(world, app, "errors");
  expect(groups).toMatchObject([{ message: "secret (EBAD)", count: 1 }]);
  expect(retrying?.groups.map(({ message, count }) => [message, count]).toSorted()).toEqual([
    ["secret (ECONNREFUSED)", 1],
    ["secret (ETIMEDOUT)", 2],
  ]);
  const { concerns } = await look<Overview>(world, app, "overview", false);
  expect(concerns.map(({ check }) => check)).toEqual(["retries", "retries", "failures"]);
  expect(JSON.stringify(concerns)).not.toMatch(/secret|EBAD|ETIMEDOUT/);
  await world.clock.advance(300_000);
  expect((await world.store.range(prefixRange("retry/"))).entries).toEqual([]);
});

test("kinds: a percentile is never above the longest time, and right to a factor of 2.5", async () => {
  await using world = createWorld();
  const task = defineTask({ name: "long", run: (ms: number) => world.clock.sleep(ms) });
  const app = await working(world, [task]);
  await task.delayMany([301_000, 301_000, 301_000, 480_000]);
  await world.clock.advance(600_000);
  const [median = 0, most = 0] = (await look<KindList>(world, app, "kinds")).rows[0]?.run ?? [];
  expect(median).toBeLessThan(2.5 * 301);
  expect(most).toSatisfy((seconds: number) => seconds <= 480 && seconds > 480 / 2.5);
});

test("findings: a store that does not answer is the only finding", async () => {
  await using world = createWorld();
  const silent = Object.assign(new PassingStore(world.store), {
    range: () => new Promise(() => {}),
  });
  const startedAt = world.clock.now();
  expect(await world.drive(diagnose(silent, world.clock))).toMatchObject([
    { level: "error", check: "store", message: expect.stringContaining("is unavailable") },
  ]);
  expect(world.clock.now() - startedAt).toBeLessThan(10_000);
});
