import { inspect } from "node:util";
import { expect, test } from "vitest";
import * as layer from "../../../src/bullmq/index.ts";
import { open } from "./quick.ts";

const untyped: layer.Untyped = layer;

test.each([
  ["LockManager", () => new untyped.LockManager()],
  ["getNextMillis", () => untyped.getNextMillis(0, {})],
  ["ErrorCode", () => untyped.ErrorCode.JobNotExist],
  ["Backoffs", () => untyped.Backoffs.normalize(1)],
  ["DEFAULT_SCHEMA", () => `${untyped.DEFAULT_SCHEMA}.jobs`],
  ["Job.optsFromJSON", () => untyped.Job.optsFromJSON("{}")],
])("bullmq: the use of %s is refused by name", (name, use) => {
  expect(use).toThrow(`etask/bullmq does not support ${name}.`);
});

test("bullmq: a missing export can be inspected, and no error is its instance", () => {
  expect(inspect(layer)).toContain("ConnectionClosedError");
  expect(untyped.ErrorCode.__esModule).toBeUndefined();
  expect(new Error("no") instanceof untyped.ConnectionClosedError).toBe(false);
});

test("bullmq: the counts have BullMQ 5's paused, which stays 0", async () => {
  const { queue } = await open();
  await queue.pause();
  await queue.add("a", {});
  expect(await queue.getJobCounts()).toMatchObject({ waiting: 1, paused: 0 });
});
