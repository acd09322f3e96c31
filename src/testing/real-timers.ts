import { InvalidOptionsError } from "../base/errors.ts";

/**
 * @throws InvalidOptionsError (`INVALID_OPTIONS`) while the fake timers of a test runner are on:
 *   the store and the worker would stand still, and the test would hang.
 */
export function requireRealTimers(): void {
  // The fake timers of Vitest and Jest have a property `clock`. Node's are bound functions.
  const isFake = (timer: object & { name: string }) =>
    "clock" in timer || timer.name.startsWith("bound ");
  if (!isFake(setImmediate) && !isFake(setTimeout)) return;
  throw new InvalidOptionsError(
    "Fake timers are enabled, so etask would hang. Call vi.useRealTimers(), or fake only the " +
      'date with vi.useFakeTimers({ toFake: ["Date"] }). testApp has its own clock: advance it ' +
      "with t.skip().",
  );
}
