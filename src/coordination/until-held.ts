/**
 * The retry loop of optimistic concurrency. An attempt reads from the store, decides, and commits
 * with guards, which are conditions that what it read is unchanged. If the guards do not hold, the
 * attempt returns `AGAIN` and is repeated.
 */

/** Each failed try means that somebody else succeeded, so this bounds how many may compete. */
const TRIES_MAX = 200;

/** Returned when somebody else was faster, so that what was read is outdated. */
export const AGAIN: unique symbol = Symbol("again");

/**
 * Calls `attempt` until it returns something other than `AGAIN`. After 200 conflicts, it throws the
 * error that `contended` creates; nothing was changed then.
 */
export async function untilHeld<T>(
  attempt: () => Promise<T | typeof AGAIN>,
  contended: () => Error,
): Promise<T> {
  for (let tries = 0; tries < TRIES_MAX; tries += 1) {
    const answer = await attempt();
    if (answer !== AGAIN) return answer;
  }
  throw contended();
}
