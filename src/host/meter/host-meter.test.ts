import { afterEach, expect, test, vi } from "vitest";
import { systemClock } from "../../base/time/clock.ts";
import { openHostMeter } from "./host-meter.ts";

afterEach(() => {
  vi.restoreAllMocks();
  vi.unstubAllGlobals();
});

function block(ms: number): void {
  const end = performance.now() + ms;
  while (performance.now() < end);
}

test("host meter: reports how long the event loop was blocked, from the first sample on", () => {
  const meter = openHostMeter(systemClock);
  try {
    block(300);
    expect(meter.sample(false).eventLoopDelayMs).toBeGreaterThanOrEqual(199);
  } finally {
    meter.close();
  }
});

test("host meter: a quiet event loop is not woken until it is busy again", () => {
  let armed = false;
  vi.spyOn(systemClock, "after").mockImplementation(() => {
    armed = true;
    return () => {
      armed = false;
    };
  });
  const meter = openHostMeter(systemClock);
  try {
    expect(armed).toBe(true);
    // Other work on the machine can make a few samples look busy.
    for (let looks = 0; armed && looks < 1_000; looks++) meter.sample(false);
    expect(armed).toBe(false);
    block(50);
    meter.sample(false);
    expect(armed).toBe(true);
  } finally {
    meter.close();
  }
  expect(armed).toBe(false);
});

test("host meter: Bun does not say how busy its event loop is, so delays are always measured", () => {
  vi.stubGlobal("performance", { now: performance.now.bind(performance) });
  const meter = openHostMeter(systemClock);
  try {
    for (let looks = 0; looks < 20; looks++) meter.sample(false);
    block(300);
    expect(meter.sample(false).eventLoopDelayMs).toBeGreaterThanOrEqual(199);
  } finally {
    meter.close();
  }
});
