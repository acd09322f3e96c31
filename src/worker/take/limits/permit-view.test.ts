import { expect, test } from "vitest";
import { systemRandom } from "../../../base/values/random.ts";
import type { ReadyEntry } from "../../../broker/moves/take.ts";
import { openMemoryStore } from "../../../store/memory/memory-storage.ts";
import type { LimitRecord } from "../../../task/records/limit-record.ts";
import { createVirtualClock } from "../../../testing/virtual-clock.ts";
import { PermitView } from "./permit-view.ts";

const entry: ReadyEntry = {
  key: "ready/q/9/api/00//0",
  modRevision: 1,
  record: { id: "t", name: "t" },
  bytes: 0,
  position: { queue: "q", priority: 5, sequence: "" },
};
const limit: LimitRecord = { name: "api", kind: "starts", count: 1_000, perMs: 1_000 };

test("permit view: a batch that began late gives the next one twice its time, not more", () => {
  const clock = createVirtualClock();
  const runtime = { clock, random: systemRandom };
  const deps = { store: openMemoryStore(), runtime, giveUp: new AbortController().signal };
  const view = new PermitView("w", deps, () => false);
  const lead = () => (view.reserve([limit], entry)?.startBy ?? 0) - clock.now();
  const usual = lead();
  for (let task = 0; task < 60; task += 1) view.late(2 * usual);
  expect(lead()).toBe(4 * usual);
  for (let take = 0; take < 60; take += 1) view.took(1);
  expect(lead()).toBe(usual);
});
