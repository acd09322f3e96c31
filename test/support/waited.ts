import { setTimeout as sleep } from "node:timers/promises";

const STEP_MS = 25;

/**
 * How long `work` waits, for tests of timers that cannot run in virtual time. Rejects if it does.
 *
 * It counts short sleeps and reads no clock, so time in which this process computes or gets no
 * processor does not count. Neither does the time of `ping`, which runs before each sleep: pass a
 * request to the server if `work` depends on one. A slow machine makes the steps longer.
 */
export async function waitedMs(
  work: Promise<unknown>,
  ping?: () => Promise<unknown>,
): Promise<number> {
  const ended = work.then(() => true);
  const step = async () => {
    await ping?.();
    return sleep(STEP_MS, false);
  };
  let ms = 0;
  while (!(await Promise.race([ended, step()]))) ms += STEP_MS;
  return ms;
}
