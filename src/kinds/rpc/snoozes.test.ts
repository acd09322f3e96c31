import { expect, test } from "vitest";
import { createWorld } from "../../../test/support/world.ts";
import type { CallOptions } from "./call-options.ts";
import { AgentBusyError, NotAccepted } from "./rpc-errors.ts";
import { type CalledAgent, snoozeOrThrow, snoozeUntilPresent } from "./snoozes.ts";

const HOUR_MS = 3_600_000;

test("a task that the Beat will release checks daily, unless its agent must be present", async () => {
  await using world = createWorld();
  (await world.app([])).createBeat().start();
  await world.clock.advance(1_000);
  const call = {
    choice: { labels: { os: "linux" } },
    ifAbsent: "wait",
    context: { store: world.store, signal: new AbortController().signal, calls: { refused: 20 } },
    directory: { find: () => [], runtime: { random: { next: () => 0.5 } } },
  } as unknown as CallOptions;
  const full = { agent: { name: "a", record: { free: 0 }, noteRefusal() {} }, keyRevision: 1 };
  const busy = new NotAccepted(new AgentBusyError("It is full."));
  const waits = await Promise.all([
    snoozeUntilPresent(call),
    snoozeOrThrow(busy, call, full as unknown as CalledAgent),
    snoozeOrThrow(busy, { ...call, ifAbsent: "fail" }, full as unknown as CalledAgent),
  ]);
  expect(waits.map(({ delayMs }) => delayMs / HOUR_MS)).toEqual([24, 24, 1]);
});
