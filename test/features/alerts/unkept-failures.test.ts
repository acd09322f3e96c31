/** Failures are reported even if their tasks are not kept. */
import { expect, test } from "vitest";
import { ViewCache } from "../../../src/dashboard/view-cache.ts";
import type { View } from "../../../src/dashboard/views/view.ts";
import { VIEWS } from "../../../src/dashboard/views/views.ts";
import { type AlertPost, defineTask, FinalError } from "../../../src/index.ts";
import { prefixRange } from "../../../src/store/range.ts";
import { statisticsIn } from "../../../src/task/read/read-statistics.ts";
import { diagnose } from "../../support/diagnose.ts";
import { createWorld, type World } from "../../support/world.ts";
import { every, failWith, numbers, openCrowd } from "./crowds.ts";

const CODE = "failures-not-kept";

function defineSms(failing = Number.POSITIVE_INFINITY) {
  const run = (n: number) => (n < failing ? failWith("EREVOKED") : undefined);
  return defineTask({ name: "sms", retention: 0, run });
}

async function reportedIn({ store, clock, drive }: World) {
  return (await drive(diagnose(store, clock))).filter(({ code }) => code === CODE);
}

test("they are posted once, without a command, and end after five minutes", async () => {
  await using world = createWorld();
  const sms = defineSms();
  const { posts } = await openCrowd(world, [sms]);
  await world.drive(sms.delayMany(numbers(200)));
  await world.clock.advance("5m");
  const headline = "200 of 200 sms tasks failed in the last 5m, and were not kept";
  const texts = () => posts.map(({ text }) => text.split("\n").slice(1));
  expect(texts()).toEqual([
    [
      `WARNING ${CODE}: ${headline}. Next: Find their errors in the workers' log, and fix the cause`,
    ],
  ]);
  await world.clock.advance("3m");
  expect(texts().slice(1)).toEqual([[`RESOLVED ${CODE}: no longer the case: "${headline}"`]]);
});

test.for([
  [4, 4, 0],
  [5, 20, 1],
  [5, 21, 0],
] as const)("%i failures among %i ends give %i findings", async ([failing, all, findings]) => {
  await using world = createWorld();
  const sms = defineSms(failing);
  await openCrowd(world, [sms]);
  await world.drive(sms.delayMany(numbers(all)));
  await world.clock.advance("2m");
  expect(await reportedIn(world)).toHaveLength(findings);
});

test("one failure in each minute is enough", async () => {
  await using world = createWorld();
  const sms = defineSms();
  const { lines } = await openCrowd(world, [sms]);
  for (const n of numbers(9)) {
    await world.drive(sms.delay(n));
    await world.clock.advance("1m");
  }
  expect(lines(/failures-not-kept/)).toEqual([expect.stringContaining("WARNING")]);
});

test("a queue's retention counts, and a workflow does, but not its step", async () => {
  await using world = createWorld();
  const charge = defineTask({ name: "charge", run: () => failWith("EBANK") });
  const order = defineTask({ name: "order", run: (_: number, ctx) => ctx.run(charge, undefined) });
  const { app } = await openCrowd(world, [order, charge]);
  await world.drive(app.queues.set("default", { retention: { failed: 0 } }));
  await world.clock.advance("1s");
  await world.drive(order.delayMany(numbers(5)));
  await world.clock.advance("2m");
  expect(await reportedIn(world)).toMatchObject([{ subject: { name: "order", count: 5 } }]);
});

test("other failures add nothing to the statistics", async () => {
  await using world = createWorld();
  const fail = (_: number) => failWith("EBUSY");
  const declined = (_: number) => Promise.reject(new FinalError("Declined", { noAlert: true }));
  const child = defineTask({ name: "child", retention: 0, run: fail });
  const tasks = [
    defineTask({ name: "kept", retention: { succeeded: 0 }, run: fail }),
    defineTask({ name: "retried", retention: 0, retry: every("1h"), run: fail }),
    defineTask({ name: "routine", retention: 0, run: declined }),
    defineTask({ name: "hooked", retention: 0, run: declined, onFailed: () => failWith("EHOOK") }),
    defineTask({
      name: "catches",
      retention: 0,
      run: (n: number, ctx) => ctx.run(child, n).catch(() => {}),
    }),
  ];
  const { app } = await openCrowd(world, [...tasks, child]);
  for (const { name } of tasks) {
    for (const n of numbers(5)) await world.drive(app.tasks.enqueue(name, n));
  }
  await world.clock.advance("2m");
  const stored = [];
  for await (const [, { kinds }] of statisticsIn(world.store, prefixRange("stat/2"))) {
    stored.push(...kinds);
  }
  expect(new Set(stored.map(({ name }) => name)).size).toBe(7);
  expect(stored.filter((kind) => "unkept" in kind)).toEqual([]);
});

test("the overview leads to their type, and offers no list and no retry", async () => {
  await using world = createWorld();
  const sms = defineSms();
  const { app } = await openCrowd(world, [sms]);
  await world.drive(sms.delayMany(numbers(5)));
  await world.clock.advance("2m");
  const visitor = { rights: new Set(["read"] as const), user: undefined };
  const [view, query] = [VIEWS.overview as View, new URLSearchParams()];
  const cache = new ViewCache(app, world.clock);
  const { text } = await world.drive(cache.read({ name: "overview", view, query, visitor }));
  const { concerns } = JSON.parse(text) as { concerns: object[] };
  expect(concerns).toMatchObject([{ code: CODE, severity: "high", link: "kind/sms" }]);
  for (const field of ["list", "remedy", "command"]) expect(concerns[0]).not.toHaveProperty(field);
});

test("a worker that runs until its queues are empty posts them each night", async () => {
  await using world = createWorld();
  const codes: string[] = [];
  const send = ({ findings }: AlertPost) => void codes.push(...findings.map(({ code }) => code));
  for (const _night of numbers(2)) {
    const sms = defineSms();
    const app = await world.app([sms], { alerts: { send } });
    await world.drive(sms.delayMany(numbers(5)));
    await world.drive(app.createWorker({ idle: false }).runUntilEmpty());
    await world.drive(app.close());
    await world.clock.advance("1d");
  }
  expect(codes).toEqual([CODE, CODE]);
});
