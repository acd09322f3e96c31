import type { StandardSchemaV1 } from "@standard-schema/spec";
import { expect, test } from "vitest";
import { batched } from "../../../src/task/define/batch.ts";
import { createWorld } from "../../support/world.ts";

test.each([
  { trouble: "the others wait for a slow task", slowMs: 900, runMs: 0 },
  { trouble: "a slow task would wait for the others' call", slowMs: 1_100, runMs: 2_500 },
])("batches: a rate limit holds if $trouble", async ({ slowMs, runMs }) => {
  await using world = createWorld();
  const { clock } = world;
  const starts: number[] = [];
  let isLoading = false;
  const validate = async (value: unknown) => {
    if (isLoading && value === "slow") await clock.sleep(slowMs);
    return { value: value as string };
  };
  const input: StandardSchemaV1<string> = { "~standard": { version: 1, vendor: "test", validate } };
  const rows = batched(
    { name: "rows", input, limit: { starts: "3/1s" } },
    { size: 3, wait: "10ms" },
    async (labels: string[]) => {
      starts.push(...labels.map(() => clock.now()));
      await clock.sleep(runMs);
      return labels;
    },
  );
  const app = await world.app([rows]);
  const labels = Array.from({ length: 15 }, (_, n) => (n % 6 === 2 ? "slow" : "quick"));
  await world.drive(rows.delayMany(labels));
  isLoading = true;
  await world.drive(app.createWorker().start());
  await world.until(() => starts.length === labels.length);
  const gaps = starts.slice(3).map((at, index) => at - (starts[index] as number));
  expect(Math.min(...gaps)).toBeGreaterThanOrEqual(1_000);
});
