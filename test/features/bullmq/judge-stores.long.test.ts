import { test } from "vitest";
import { extent } from "../../support/extent.ts";
import { scenarioStores } from "../../system/scenario/stores.ts";
import { compare, seeds } from "./judge/compare.ts";
import { startBullMq } from "./judge/real-bullmq.ts";

test.each(scenarioStores)("$name: programs observe what they do on BullMQ", async ({ open }) => {
  await using bullMq = await startBullMq();
  await using store = await open();
  for (const seed of seeds(extent(2, 6))) await compare(seed, bullMq, store.url);
});
