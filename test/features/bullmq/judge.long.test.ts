/** Random programs must observe the same on `etask/bullmq` as on BullMQ with a real Redis. */
import { describe, test } from "vitest";
import { extent } from "../../support/extent.ts";
import { compare, seeds } from "./judge/compare.ts";
import { bullMqForSuite, VERSIONS } from "./judge/real-bullmq.ts";

describe.each(VERSIONS)("BullMQ %i", (version) => {
  const bullMq = bullMqForSuite(version);

  test.each(seeds(extent(4, 100)))("program %i observes the same on the layer", (seed) =>
    compare(seed, bullMq(), "memory:"),
  );
});
