/** Fixed programs must observe the same on `etask/bullmq` as on BullMQ with a real Redis. */
import { describe, expect, test } from "vitest";
import * as library from "../../../src/bullmq/index.ts";
import { createApp } from "../../../src/index.ts";
import { bullMqForSuite, VERSIONS } from "./judge/real-bullmq.ts";
import { DEBOUNCE, OPTIONS } from "./scenarios/adding.ts";
import { LISTS } from "./scenarios/reading.ts";
import { DATA, DISCARD, DRAINED, ERRORS, LIMITER, ORDER } from "./scenarios/running.ts";
import { Scene } from "./scenarios/scene.ts";
import { REPEAT, SCHEDULERS } from "./scenarios/scheduling.ts";
import { WORKERS } from "./scenarios/sharing.ts";

const COMMON = [WORKERS, ORDER, ERRORS, LIMITER, DRAINED, DATA, OPTIONS, LISTS, SCHEDULERS];
const GROUPS = { 5: [...COMMON, DEBOUNCE, DISCARD, REPEAT], 6: COMMON };

describe.each(VERSIONS)("as on BullMQ %i", (version) => {
  const bullMq = bullMqForSuite(version);

  test.each(GROUPS[version].flatMap(Object.entries))("%s", async (_, scenario) => {
    await using app = await createApp({ store: "memory:", logger: false });
    await using theirs = new Scene(bullMq());
    await using ours = new Scene({ library, options: { app } });
    const [expected, seen] = await Promise.all([scenario(theirs), scenario(ours)]);
    expect(seen).toEqual(expected);
    expect([...theirs.errors, ...ours.errors]).toEqual([]);
  });
});
