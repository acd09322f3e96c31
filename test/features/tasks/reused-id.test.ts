import { expect, test } from "vitest";
import { defineTask } from "../../../src/task/define/task.ts";
import { createWorld } from "../../support/world.ts";

test("reused id: the warning tells a redelivered webhook to keep its id", async () => {
  await using world = createWorld();
  const warnings: string[] = [];
  const hook = defineTask({ name: "hook", run: (_: { delivery: number }) => {} });
  await world.app([hook], { logger: { warn: (text) => warnings.push(text) } });
  for (const delivery of [1, 2]) await hook.delay({ delivery }, { id: "event-1" });
  expect(warnings).toEqual([expect.stringMatching(/webhook.*keep the id/)]);
  expect(warnings[0]).not.toContain("omit");
});
