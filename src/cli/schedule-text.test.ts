import { expect, test } from "vitest";
import { defineTask } from "../task/define/task.ts";
import { testApp } from "../testing/index.ts";
import type { Cli } from "./cli.ts";
import { Output } from "./output.ts";
import { printSchedule } from "./schedule-text.ts";

test.each([
  ["at", {}, "none: it runs only once"],
  ["end", { every: "1m" }, "none: no more run is due before its end"],
])("schedule text: one that has passed its %s says why it has ended", async (field, rest, why) => {
  const task = defineTask({ name: "scrub", run() {} });
  await using t = await testApp({ tasks: [task] });
  const soon = new Date(t.clock.now() + 90_000);
  await t.app.schedules.create("scrub", { task: "scrub", [field]: soon, ...rest });
  await t.skip("2m");
  const printed: string[] = [];
  const stream = { isTTY: false, write: (text: string) => printed.push(text) > 0 };
  const output = new Output({ stdout: stream, stderr: stream, env: {} });
  const schedule = await t.app.schedules.get("scrub");
  if (schedule) printSchedule({ output } as Cli, schedule);
  expect(printed.join("")).toContain(`next run    ${why}\n`);
});
