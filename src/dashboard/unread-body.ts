/** Discards the rest of a refused request's body, which blocks its connection until it is read. */
import type { Chunks } from "../base/text/body-chunks.ts";
import type { Clock } from "../base/time/clock.ts";

const DISCARD_MS_MAX = 30_000;
const DISCARD_BYTES_MAX = 256 * 1_048_576;

/** Resolves to whether the body has ended within the bounds. Never rejects. */
export function discardBody(chunks: Chunks, clock: Clock): Promise<boolean> {
  let isLate = false;
  const read = async () => {
    for (let bytes = 0; bytes <= DISCARD_BYTES_MAX && !isLate;) {
      const { done, value } = await chunks.next();
      if (done) return true;
      bytes += value.length;
    }
    return false;
  };
  return new Promise((resolve) => {
    const cancel = clock.after(DISCARD_MS_MAX, () => {
      isLate = true;
      resolve(false);
    });
    void read()
      .then(resolve, () => resolve(false))
      .finally(cancel);
  });
}
