import { pause, type Runtime } from "../base/async/loop.ts";
import { backoffMs } from "../base/time/backoff.ts";
import { isUnavailable } from "../store/store-errors.ts";

const PAUSE_FIRST_MS = 100;
const PAUSE_MAX_MS = 2_000;

/**
 * Calls `act` until it succeeds or fails for good, with pauses that grow from 100 ms to 2 s.
 *
 * By default, only the error of an unavailable store is temporary.
 *
 * @throws every other error, and the last temporary one when `signal` aborts meanwhile.
 */
export async function untilAnswered<T>(
  act: () => Promise<T>,
  runtime: Runtime,
  signal: AbortSignal,
  isTemporary: (error: unknown) => boolean = isUnavailable,
): Promise<T> {
  for (let tries = 0; ; tries += 1) {
    try {
      return await act();
    } catch (error) {
      if (!isTemporary(error) || signal.aborted) throw error;
    }
    await pause(runtime, backoffMs(tries, PAUSE_FIRST_MS, PAUSE_MAX_MS, runtime.random), signal);
  }
}
