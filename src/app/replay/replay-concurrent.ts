/**
 * Limits how many workflows `app.tasks.replay` checks at once.
 *
 * Each replay holds its workflow's whole history in memory, so only a few are active at a time. But
 * a replay whose code diverges from the history sits idle for a second or more, until the engine is
 * sure of that. Such a replay gives up its slot, as long as the histories of all idle replays stay
 * within a memory limit.
 */

import { mapConcurrent } from "../../base/async/map-concurrent.ts";

/** The number of active replays. */
const AT_ONCE = 8;
/** The total size of the histories of the idle replays that have given up their slots. */
const IDLE_BYTES_MAX = 16_777_216;

/**
 * Calls `replay` for each id, and resolves when all have ended. A replay calls `onIdle` with the
 * size of its history when it has nothing left to do but wait.
 */
export async function replayConcurrent(
  ids: readonly string[],
  replay: (id: string, onIdle: (bytes: number) => void) => Promise<void>,
): Promise<void> {
  const replays: Promise<void>[] = [];
  let idleBytes = 0;
  // Starts a replay. The returned promise frees the slot: when the replay ends, or becomes idle.
  const begin = (id: string) => {
    const idle = Promise.withResolvers<void>();
    let ownBytes = 0;
    const onIdle = (bytes: number) => {
      if (ownBytes > 0 || idleBytes + bytes > IDLE_BYTES_MAX) return;
      ownBytes = bytes;
      idleBytes += bytes;
      idle.resolve();
    };
    const ended = replay(id, onIdle).finally(() => {
      idleBytes -= ownBytes;
    });
    replays.push(ended);
    return Promise.race([ended, idle.promise]);
  };
  await mapConcurrent(ids, begin, AT_ONCE);
  await Promise.all(replays);
}
