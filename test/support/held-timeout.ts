import { type Clock, systemClock } from "../../src/base/time/clock.ts";

/** A duration that nothing else uses, and that no machine needs to start a handler. */
export const HELD_TIMEOUT_MS = 77 * 60_000;

/** The real clock, except that a timer of {@link HELD_TIMEOUT_MS} fires when the test says so. */
export function holdTimeouts(): { readonly clock: Clock; fire(): void } {
  const held = new Set<() => void>();
  const after: Clock["after"] = (ms, action) => {
    if (Math.abs(ms - HELD_TIMEOUT_MS) > 1_000) return systemClock.after(ms, action);
    held.add(action);
    return () => held.delete(action);
  };
  const fire = () => {
    for (const action of [...held]) if (held.delete(action)) action();
  };
  return { clock: { ...systemClock, after }, fire };
}
