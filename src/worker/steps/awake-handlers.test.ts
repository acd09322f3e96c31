import { getHeapStatistics, setFlagsFromString } from "node:v8";
import { runInNewContext } from "node:vm";
import { expect, test } from "vitest";
import { type Clock, systemClock } from "../../base/time/clock.ts";
import { VirtualClock } from "../../testing/virtual-clock.ts";
import { AwakeHandlers } from "./awake-handlers.ts";

function handlersOn(clock: Clock) {
  const awake = new AwakeHandlers({ capacity: 10 }, clock);
  const evicted: string[] = [];
  const begin = (name: string) => awake.begin({ queue: "q", evict: () => evicted.push(name) });
  return { begin, evicted };
}

function whileMemoryIsShort(action: () => void): void {
  // The system provides the pages only when they are used.
  const size = Math.ceil(getHeapStatistics().heap_size_limit / 4);
  const held = [1, 2, 3].map(() => Buffer.allocUnsafeSlow(size));
  action();
  // Other tests of this process must not find its memory short.
  held.length = 0;
  setFlagsFromString("--expose-gc");
  for (let iteration = 0; iteration < 2; iteration += 1) runInNewContext("gc")();
}

test("awake: Buffers count as memory, and the handler that holds them falls asleep", () => {
  const { begin, evicted } = handlersOn(systemClock);
  begin("first");
  begin("second");
  expect(evicted).toEqual([]);
  whileMemoryIsShort(() => begin("large"));
  expect(evicted).toEqual(["first", "large"]);
  begin("small");
  expect(evicted).toHaveLength(2);
});

test("awake: a run in virtual time does not depend on the memory of its process", () => {
  const { begin, evicted } = handlersOn(new VirtualClock());
  whileMemoryIsShort(() => begin("large"));
  expect(evicted).toEqual([]);
});
