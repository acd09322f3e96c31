/** One problem does not hide another, and a sample that moves on resolves nothing. */
import { expect, test } from "vitest";
import { defineTask } from "../../../src/index.ts";
import { subqueueOf } from "../../../src/task/keys/limit-keys.ts";
import { diagnose } from "../../support/diagnose.ts";
import { createWorld, type World } from "../../support/world.ts";
import { every, failWith, numbers, openCrowd, orderWith } from "./crowds.ts";

type Delay = Parameters<typeof every>[0];

const LONG = { tags: "long" } as const;
const BYTES_PER_MINUTE = 300_000;
const lightWorld = () => createWorld(1, undefined, { checksStates: false });

const lineOfKey = (key: string) => subqueueOf([{ name: "mail", key }]);

const failing = (name: string, code: string, delay: Delay) =>
  defineTask({ name, retry: every(delay), run: (_: number) => failWith(code) });

async function doctorSays(world: World): Promise<string> {
  const findings = await world.drive(diagnose(world.store, world.clock));
  return findings.map(({ code, message }) => `${code}: ${message}`).join("\n");
}

async function paymentsBeside(webhooks: number, ofWebhook: Delay, ofPayment: Delay) {
  await using world = lightWorld();
  const webhook = failing("webhook", "ENOTFOUND", ofWebhook);
  const payment = failing("payment", "ECONNREFUSED", ofPayment);
  const { secondsUntil, lines } = await openCrowd(world, [webhook, payment]);
  await world.drive(webhook.delayMany(numbers(webhooks)));
  expect(await secondsUntil(/WARNING retry-later.*webhook/, 60)).toBeLessThanOrEqual(50);
  await world.drive(payment.delayMany(numbers(100)));
  const seconds = await secondsUntil(/WARNING retry-later.*payment/, 120);
  expect(await doctorSays(world)).toMatch(/\d webhook tasks/);
  expect(await doctorSays(world)).toMatch(/\d payment tasks/);
  await world.clock.advance("2m");
  expect(lines(/RESOLVED/)).toEqual([]);
  return { seconds, line: lines(/payment tasks/)[0] };
}

test("failing payments are posted beside 80 retrying webhooks", async () => {
  const { seconds, line } = await paymentsBeside(80, "30s", "10m");
  expect(seconds).toBeLessThanOrEqual(50);
  expect(line).toContain("at least 100 payment tasks");
});

test.for([
  [400, "10s", "10m"],
  [400, "10m", "10s"],
  [1_000, "20s", "10m"],
  [1_000, "20s", "20s"],
  [1_000, "1h", "20s"],
  [3_000, "10m", "1h"],
] as const)("payments beside %i webhooks, due in %s and %s", LONG, async ([count, one, other]) => {
  expect((await paymentsBeside(count, one, other)).seconds).toBeLessThanOrEqual(30 + 40);
});

test("one failing step is found among 1,000 retries, within the budget", LONG, async () => {
  await using world = lightWorld();
  const webhook = failing("webhook", "ENOTFOUND", "10m");
  const pay = defineTask({
    name: "pay",
    run: (_: number, ctx) => ctx.step("charge", () => failWith("EPIPE"), { retry: every("9m") }),
  });
  const { secondsUntil, lines, traffic } = await openCrowd(world, [webhook, pay]);
  for (const _ of numbers(10)) {
    await world.drive(webhook.delayMany(numbers(100)));
    await world.clock.advance("1m");
  }
  await world.drive(pay.delay(0));
  expect(await secondsUntil(/WARNING retry-later.*pay task/, 120)).toBeLessThanOrEqual(30 + 90);
  await world.clock.advance("5m");
  traffic.clear();
  await world.clock.advance("10m");
  // The index of retries takes at most half of the budget.
  const { bytes, table } = traffic.read("range retry");
  expect(bytes, table).toBeGreaterThan(0);
  expect(bytes, table).toBeLessThan(5 * BYTES_PER_MINUTE);
  expect(lines(/RESOLVED/)).toEqual([]);
});

function limitedBy(name: string) {
  const limit = [
    { key: (n: number) => `customer-${n}`, running: 3 },
    { across: "billing", starts: "1/1d" },
  ] as const;
  return defineTask({ name, run: (_: number) => {}, limit });
}

async function pausedBeside(webhooks: number, keys: number) {
  await using world = lightWorld();
  const [webhook, invoice] = [failing("webhook", "ENOTFOUND", "1m"), limitedBy("invoice")];
  const [order, payment] = [orderWith("charge"), failing("payment", "ECONNREFUSED", "10m")];
  const crowd = await openCrowd(world, [webhook, invoice, order, payment]);
  await world.drive(webhook.delayMany(numbers(webhooks)));
  await world.drive(invoice.delayMany(numbers(keys)));
  await world.drive(order.delayMany(numbers(3)));
  await world.clock.advance("5s");
  await world.drive(crowd.worker.stop());
  const renamed = orderWith("charge card");
  const others = [failing("webhook", "ENOTFOUND", "1m"), failing("payment", "ECONNREFUSED", "10m")];
  const { app } = await crowd.startWorker([...others, limitedBy("invoice"), renamed]);
  await world.clock.advance("4m");
  await world.drive(app.tasks.enqueue("payment", 0));
  const paused = await crowd.secondsUntil(/ERROR replay-failed.*3 order tasks/, 200);
  // They are paused 20 s after their start, and reported 5 minutes later.
  expect(paused).toBeLessThanOrEqual(75 + 30);
  expect(crowd.lines(/WARNING retry-later.*payment task/)).toHaveLength(1);
  expect(await doctorSays(world)).toMatch(/replay-failed.*order tasks/);
}

test("paused workflows are posted beside 80 retrying webhooks", () => pausedBeside(80, 0));

test.for([
  [400, 0],
  [1_000, 0],
  [0, 15_000],
] as const)("paused workflows beside %i webhooks and %i limited keys", LONG, ([webhooks, keys]) =>
  pausedBeside(webhooks, keys),
);

/** Each account has a backlog. The task `a:b` holds the permit of `a`, and needs that of `b`. */
async function busyAccounts(world: World, accounts: number, each: number, holdMs: number) {
  const limit = {
    across: "account",
    key: (accounts: string) => accounts.split(":")[0] ?? "",
    unfinished: 1,
  } as const;
  const child = defineTask({ name: "child", limit, run: (_: string) => {} });
  const sync = defineTask({
    name: "sync",
    limit,
    async run(account: string, ctx) {
      const [, other] = account.split(":");
      await ctx.sleep("work", other ? 1_000 : holdMs);
      if (other) await ctx.run(child, other);
    },
  });
  const crowd = await openCrowd(world, [sync, child]);
  const backlog = numbers(accounts * each).map((n) => `busy-${n % accounts}`);
  await world.drive(sync.delayMany(backlog));
  await world.clock.advance("30s");
  return { ...crowd, sync };
}

const BACKLOGS = [
  ["stuck", 5, 3_600_000],
  ["stuck-1", 30, 20_000],
  ["stuck-2", 30, 3_600_000],
] as const;

test.for(BACKLOGS)("the deadlock of %s is posted beside ten busy keys", async ([key, each, ms]) => {
  await using world = lightWorld();
  const { sync, secondsUntil, lines } = await busyAccounts(world, 10, each, ms);
  await world.drive(sync.delayMany([`${key}:other`, `other:${key}`]));
  expect(await secondsUntil(/WARNING limit.*Deadlock/, 90)).toBeLessThanOrEqual(70);
  expect(await doctorSays(world)).toContain("Deadlock");
  await world.clock.advance("3m");
  expect(lines(/RESOLVED/)).toEqual([]);
});

test.for(BACKLOGS)("the pause of %s is posted beside ten busy keys", async ([key, each, ms]) => {
  await using world = lightWorld();
  const { app, sync, secondsUntil, lines } = await busyAccounts(world, 10, each, ms);
  await world.drive(app.limits.pause("account", { key: `not-${key}` }));
  await world.drive(sync.delayMany([`not-${key}`, `not-${key}`]));
  expect(await secondsUntil(/WARNING limit-paused.* 2 sync tasks/, 90)).toBeLessThanOrEqual(50);
  expect(await doctorSays(world)).toContain("limit-paused");
  await world.clock.advance("2m");
  expect(lines(/RESOLVED/)).toEqual([]);
});

test("the sample moves on to a line that neither a pause nor a permit names", async () => {
  await using world = lightWorld();
  const limit = { key: (account: string) => account, starts: "1/1d" } as const;
  const mail = defineTask({ name: "mail", limit, run: (_: string) => {} });
  const { secondsUntil, lines } = await openCrowd(world, [mail]);
  const accounts = numbers(12).map((n) => `account-${n}`);
  // By its hash, the line of this account comes after those that a brief sample begins with.
  const last = accounts.toSorted((a, b) => (lineOfKey(a) < lineOfKey(b) ? -1 : 1)).at(-1) ?? "";
  await world.drive(mail.delayMany([last, last], { warnAfter: "1m" }));
  await world.clock.advance("1s");
  await world.drive(mail.delayMany(accounts.flatMap((account) => Array(20).fill(account))));
  // Four checks pass over all lines, and one more confirms the finding.
  expect(await secondsUntil(/WARNING limit: /, 180)).toBeLessThanOrEqual(60 + 50);
  await world.clock.advance("3m");
  expect(lines(/RESOLVED/)).toEqual([]);
});

test("a paused key is posted beside 15,000 limited ones", LONG, async () => {
  await using world = lightWorld();
  const invoice = limitedBy("invoice");
  const { app, secondsUntil } = await openCrowd(world, [invoice]);
  await world.drive(invoice.delayMany(numbers(15_000)));
  await world.drive(app.limits.pause("invoice", { key: "customer-7777" }));
  expect(await secondsUntil(/WARNING limit-paused.*customer-7777/, 90)).toBeLessThanOrEqual(50);
});

test("a new poster keeps an alert open that its first samples would miss", async () => {
  await using world = lightWorld();
  const crowd = await busyAccounts(world, 60, 3, 3_600_000);
  await world.drive(crowd.sync.delayMany(["one:other", "other:one"]));
  expect(await crowd.secondsUntil(/Deadlock/, 90)).toBeLessThanOrEqual(50);
  // Now the deadlocked keys are neither the oldest nor the newest.
  await world.drive(crowd.sync.delayMany(["new", "new"]));
  await world.drive(crowd.poster.close());
  await crowd.startPoster();
  await world.clock.advance("3m");
  expect(crowd.lines(/RESOLVED limit/)).toEqual([]);
});

test.for([
  ["healthy", "1d"],
  ["late", "1s"],
] as const)("late tasks are posted behind 45 older %s ones", async ([, warnAfter]) => {
  await using world = lightWorld();
  const run = (_: number) => world.clock.sleep(600_000);
  const old = defineTask({ name: "export", warnAfter, run });
  const late = defineTask({ name: "report", warnAfter: "1m", run });
  const { secondsUntil, lines } = await openCrowd(world, [old, late]);
  await world.drive(old.delayMany(numbers(45)));
  await world.clock.advance("5s");
  await world.drive(late.delayMany(numbers(20)));
  expect(await secondsUntil(/running-too-long.* 20 report tasks/, 120)).toBeLessThanOrEqual(80);
  await world.clock.advance("3m");
  expect(lines(/RESOLVED/)).toEqual([]);
  await world.clock.advance("6m");
});

test("a new kind of failure is named after 20 others, and resolves none of them", async () => {
  await using world = lightWorld();
  const once = (name: string) =>
    defineTask({ name, retry: { attempts: 1 }, run: (_: number) => failWith("EPIPE") });
  const known = numbers(23).map((n) => failing(`known-${n}`, `E${n}X`, "1h"));
  const [payment, mail] = [once("payment"), failing("mail", "ECONNREFUSED", "2h")];
  const { secondsUntil, lines } = await openCrowd(world, [...known, payment, mail]);
  for (const task of known) await world.drive(task.delay(0));
  await world.clock.advance("2m");
  await world.drive(payment.delay(0));
  expect(await secondsUntil(/WARNING failed.*payment task/, 60)).toBeLessThanOrEqual(20);
  await world.drive(mail.delay(0));
  expect(await secondsUntil(/WARNING retry-later.*mail task/, 60)).toBeLessThanOrEqual(50);
  expect(await doctorSays(world)).toMatch(/mail task.*payment task.*5 more groups/s);
  await world.clock.advance("3m");
  expect(lines(/RESOLVED/)).toEqual([]);
});
