/** Random programs must observe the same on `etask/bullmq` as on BullMQ with a real Redis. */
import { afterAll, beforeAll, test } from "vitest";
import { extent } from "../../support/extent.ts";
import { compare, seeds } from "./judge/compare.ts";
import { startBullMq } from "./judge/real-bullmq.ts";

let bullMq: Awaited<ReturnType<typeof startBullMq>>;

beforeAll(async () => {
  bullMq = await startBullMq();
});
afterAll(() => bullMq?.[Symbol.asyncDispose]());

test.each(seeds(extent(4, 100)))("program %i observes what it does on BullMQ", (seed) =>
  compare(seed, bullMq, "memory:"),
);
