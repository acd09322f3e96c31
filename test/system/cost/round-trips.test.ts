import { describe, expect, test } from "vitest";
import { type Operation, roundTripsOf } from "./round-trips.ts";

/** The apps have a limit, whose declaration adds one to each opening. */
const ROUND_TRIPS_MAX: Readonly<Record<Operation, number>> = {
  start: 2,
  result: 3,
  child: 2,
  chain: 10,
  nextOfKey: 1,
  slotPause: 1.4,
  openApp: 3,
  openWorker: 10,
};

describe.each([
  { roundTripMs: 30, workers: 1 },
  { roundTripMs: 30, workers: 5 },
  // At this distance, no task is taken ahead.
  { roundTripMs: 250, workers: 1 },
])("$workers workers at $roundTripMs ms", (setting) => {
  test.each(Object.entries(ROUND_TRIPS_MAX))("round trips: %s, at most %s", async (name, most) => {
    expect(await roundTripsOf(name as Operation, setting)).toBeLessThanOrEqual(most);
  });
});
