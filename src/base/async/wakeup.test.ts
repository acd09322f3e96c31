import { expect, test } from "vitest";
import { createVirtualClock } from "../../testing/virtual-clock.ts";
import { systemClock } from "../time/clock.ts";
import { Wakeup } from "./wakeup.ts";

const never = new AbortController().signal;

/** Whether `promise` settles without waiting for timers or I/O. */
async function settled(promise: Promise<void>): Promise<boolean> {
  let done = false;
  void promise.then(() => {
    done = true;
  });
  await new Promise<void>((resolve) => systemClock.nextTurn(resolve));
  return done;
}

test("wakeup: a ring ends a wait", async () => {
  const wakeup = new Wakeup();
  const waiting = wakeup.wait(never);
  expect(await settled(waiting)).toBe(false);
  wakeup.wake();
  expect(await settled(waiting)).toBe(true);
});

test("wakeup: rings while nobody waits wake the next wait, once", async () => {
  const wakeup = new Wakeup();
  wakeup.wake();
  wakeup.wake();
  expect(await settled(wakeup.wait(never))).toBe(true);
  expect(await settled(wakeup.wait(never))).toBe(false);
});

test("wakeup: an abort ends the wait, and a ring after it is remembered", async () => {
  const wakeup = new Wakeup();
  const controller = new AbortController();
  const waiting = wakeup.wait(controller.signal);
  controller.abort();
  expect(await settled(waiting)).toBe(true);
  expect(await settled(wakeup.wait(controller.signal))).toBe(true);
  wakeup.wake();
  expect(await settled(wakeup.wait(never))).toBe(true);
});

test("wakeup: a wait with a limit ends with the first of ring, abort and time", async () => {
  const clock = createVirtualClock();
  const wakeup = new Wakeup();
  const timed = wakeup.waitFor(1_000, clock, never);
  await clock.advance(999);
  expect(await settled(timed)).toBe(false);
  await clock.advance(1);
  expect(await settled(timed)).toBe(true);
  const isWoken = wakeup.waitFor(1_000, clock, never);
  wakeup.wake();
  expect(await settled(isWoken)).toBe(true);
  const controller = new AbortController();
  const aborted = wakeup.waitFor(Number.POSITIVE_INFINITY, clock, controller.signal);
  expect(clock.untilNextTimer()).toBeUndefined();
  controller.abort();
  expect(await settled(aborted)).toBe(true);
});
