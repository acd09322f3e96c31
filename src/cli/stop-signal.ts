import { onStopSignal, STOP_SIGNALS } from "../base/process/stop-signals.ts";
import type { Clock } from "../base/time/clock.ts";

/** Until it is disposed of, stop signals do not end the process by themselves. */
export interface StopSignal extends Disposable {
  /** Aborts at the first signal; its reason is the signal's name. */
  readonly signal: AbortSignal;
}

/**
 * Catches SIGHUP, SIGINT and SIGTERM. The first one aborts `signal`; a later one ends the process
 * immediately.
 */
export function catchStopSignals(clock: Clock): StopSignal {
  const stop = new AbortController();
  const forget = onStopSignal(
    clock,
    (name) => stop.abort(name),
    (name) => process.exit(STOP_SIGNALS[name]),
  );
  return { signal: stop.signal, [Symbol.dispose]: forget };
}
