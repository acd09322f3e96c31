import { createDeferred } from "../../base/async/deferred.ts";
import { mapConcurrent } from "../../base/async/map-concurrent.ts";

/** Each workflow under way has its whole history in memory. */
const AT_ONCE = 8;
/** The size of the histories that may wait beside those. */
const IDLE_BYTES_MAX = 16_777_216;

/**
 * Replays a few workflows at a time. The engine waits a second or more before it reports a
 * divergence, so a replay that is idle lets the next one start, as long as memory allows.
 */
export async function replayConcurrent(
  ids: readonly string[],
  replay: (id: string, onIdle: (bytes: number) => void) => Promise<void>,
): Promise<void> {
  const replays: Promise<void>[] = [];
  let idleBytes = 0;
  const begin = (id: string) => {
    const idle = createDeferred<void>();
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
