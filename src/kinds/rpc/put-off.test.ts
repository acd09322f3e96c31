import { expect, test } from "vitest";
import { createWorld } from "../../../test/support/world.ts";
import type { CallOptions } from "./call-options.ts";
import { type Called, putOff, untilPresent } from "./put-off.ts";
import { AgentBusyError, NotAccepted } from "./rpc-errors.ts";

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
  const full = { agent: { name: "a", record: { free: 0 }, refused() {} }, seen: 1 };
  const busy = new NotAccepted(new AgentBusyError("It is full."));
  const waits = await Promise.all([
    untilPresent(call),
    putOff(busy, call, full as unknown as Called),
    putOff(busy, { ...call, ifAbsent: "fail" }, full as unknown as Called),
  ]);
  expect(waits.map(({ delayMs }) => delayMs / HOUR_MS)).toEqual([24, 24, 1]);
});
