import { expect, test } from "vitest";
import { createVirtualClock } from "../../testing/virtual-clock.ts";
import { Outage } from "./outage.ts";

test("outage: repeated failures are logged once a minute, and not while the store is away", async () => {
  const clock = createVirtualClock();
  const outage = new Outage(clock);
  const noteReported: number[] = [];
  const start = clock.now();
  const fail = async (seconds: number) => {
    for (let second = 0; second < seconds; second += 1) {
      outage.failed(() => noteReported.push(Math.floor((clock.now() - start) / 1_000)));
      await clock.advance(1_000);
    }
  };
  await fail(100);
  expect(noteReported).toEqual([1, 63]);
  outage.noteReported(true);
  await fail(100);
  outage.noteReported(false);
  // Calls that began during the outage may still fail after it.
  await fail(10);
  await clock.advance(60_000);
  expect(noteReported).toHaveLength(2);
  // A failure just before the outage was reported is not logged either.
  await fail(1);
  outage.noteReported(true);
  await fail(100);
  expect(noteReported).toHaveLength(2);
});
