import { expect, test } from "vitest";
import { createVirtualClock } from "../../../testing/virtual-clock.ts";
import { StoreTimes } from "./store-times.ts";

test("store times: one slow take counts little, and several make a slow store", () => {
  const times = new StoreTimes(createVirtualClock());
  const estimates = [2, 900, 900, 900, 900].map((ms) => {
    times.noteTake(ms);
    return times.takeMs;
  });
  expect(estimates).toEqual([2, 20, 80, 320, 900]);
});

test("store times: a quick take outdates a slow read", () => {
  const times = new StoreTimes(createVirtualClock());
  times.noteRead(1_000);
  times.noteTake(2);
  expect(times.takeMs).toBe(2);
});
