/** Reads the raw bytes of an HTTP body. Unlike `body.ts`, it does not load zlib. */

/** The bytes of a body as they arrive. Functions that stop early do not close the iterator. */
export type Chunks = AsyncIterator<Uint8Array>;

/**
 * Reads to the end, or until more than `bytesMax` bytes have arrived. So a result that is longer
 * than `bytesMax` tells the caller that the body is too large.
 */
export async function readBeyond(chunks: Chunks, bytesMax: number): Promise<Buffer> {
  const parts: Uint8Array[] = [];
  for (let bytes = 0; bytes <= bytesMax;) {
    const { done, value } = await chunks.next();
    if (done) break;
    parts.push(value);
    bytes += value.length;
  }
  return Buffer.concat(parts);
}
