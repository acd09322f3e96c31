/** The post about a backlog says which type most of its oldest tasks have. */
import { expect, test } from "vitest";
import { oldestOf } from "../../../src/broker/why/oldest-types.ts";
import { defineTask } from "../../../src/index.ts";
import { diagnose } from "../../support/diagnose.ts";
import { createWorld } from "../../support/world.ts";
import { numbers, openCrowd } from "./crowds.ts";

const run = (_: number) => {};

test.for([
  ["a long queue", 300, 600],
  ["a short queue", 20, 60],
] as const)("in %s, later tasks change neither the type nor the id", async ([, early, late]) => {
  await using world = createWorld();
  const [report, mail] = [defineTask({ name: "report", run }), defineTask({ name: "mail", run })];
  const { app, lines } = await openCrowd(world, [report, mail]);
  await world.drive(app.queues.pause("default"));
  await world.drive(mail.delay(0));
  await world.clock.advance("1s");
  await world.drive(report.delayMany(numbers(early - 1)));
  await world.clock.advance("1s");
  await world.drive(mail.delayMany(numbers(late)));
  await world.clock.advance("2m");
  expect(lines(/WARNING/)).toEqual([
    expect.stringMatching(
      `: ${early + late} tasks are waiting .*; most of the oldest are report tasks\\. Cause`,
    ),
  ]);
  const findings = await world.drive(diagnose(world.store, world.clock));
  expect(findings.find(({ code }) => code === "paused")?.key).toBe(
    JSON.stringify(["queue default, which is paused", "false", false]),
  );
});

test("a backlog behind busy slots names the type", async () => {
  await using world = createWorld();
  const slow = (_: number) => world.clock.sleep(5_000);
  const report = defineTask({ name: "report", run: slow });
  const { lines } = await openCrowd(world, [report], 1);
  await world.drive(report.delayMany(numbers(600)));
  await world.clock.advance("6m");
  expect(lines(/WARNING/)).toEqual([
    expect.stringMatching(/places-taken: \d+ tasks .*; most of the oldest are report tasks/),
  ]);
});

test("no type is named if none has most of the oldest", async () => {
  await using world = createWorld();
  const tasks = ["a", "b", "c"].map((name) => defineTask({ name, run }));
  const { app, lines } = await openCrowd(world, tasks);
  await world.drive(app.queues.pause("default"));
  for (const n of numbers(50)) {
    for (const task of tasks) await world.drive(task.delay(n));
    await world.clock.advance(10);
  }
  await world.clock.advance("2m");
  expect(lines(/WARNING/)).toEqual([expect.stringMatching(/150 tasks .* for \w+\. Cause/)]);
});

test("the oldest end where unsampled tasks may be older than the sampled ones", () => {
  const head = { name: "limited", readyAt: 1, precedesUnsampled: true };
  const later = [2, 3, 4].map((readyAt) => ({ name: "plain", readyAt }));
  expect(oldestOf([...later, head])).toEqual([head]);
});
