import { randomFillSync } from "node:crypto";

/** Randomness for everything above `base/`, injected so that tests and the simulator control it. */
export interface Random {
  /** A number in [0, 1). */
  next(): number;
  /** `length` random bytes in lower-case hexadecimal, which are `2 * length` characters. */
  hex(length: number): string;
}

const POOL_BYTES = 4096;
/** Random bytes from the operating system, of which the first `used` have been handed out. */
const pool = Buffer.alloc(POOL_BYTES);
const view = new DataView(pool.buffer, pool.byteOffset, POOL_BYTES);
let used = POOL_BYTES;

/** Reserves `length` unused bytes of the pool, refilling it if needed, and returns their index. */
function reserveBytes(length: number): number {
  if (used + length > POOL_BYTES) {
    randomFillSync(pool);
    used = 0;
  }
  used += length;
  return used - length;
}

/** The operating system's randomness, read in blocks because a system call per number is slow. */
export const systemRandom: Random = {
  next: () => {
    const start = reserveBytes(6);
    return (view.getUint32(start) * 2 ** 16 + view.getUint16(start + 4)) / 2 ** 48;
  },
  hex: (length) => {
    const start = reserveBytes(length);
    return pool.toString("hex", start, start + length);
  },
};

/** Up to 4,096 bytes for nonces and tokens, which must not come from a seeded source. */
export function secureBytes(length: number): Buffer {
  const start = reserveBytes(length);
  return Buffer.from(pool.subarray(start, start + length));
}

/** Like {@link secureBytes}, but writes the bytes to the start of `target`. */
export function fillSecurely(target: Uint8Array, length: number): void {
  const start = reserveBytes(length);
  for (let at = 0; at < length; at += 1) target[at] = pool[start + at] as number;
}
