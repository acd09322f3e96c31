/** More chunks than this are merged into one. */
const CHUNKS_MAX = 64;

/** Keeps the last `bytesMax` bytes of a stream, and counts the dropped ones. */
export class TailBuffer {
  readonly #bytesMax: number;
  readonly #chunks: Buffer[] = [];
  #bytes = 0;
  #cutBytes = 0;

  constructor(bytesMax: number) {
    this.#bytesMax = bytesMax;
  }

  push(chunk: Buffer): void {
    this.#chunks.push(chunk);
    this.#bytes += chunk.byteLength;
    // Drops whole chunks once the later ones fill the limit; `text` cuts the rest.
    for (let first = this.#chunks[0]; first; first = this.#chunks[0]) {
      if (this.#bytes - first.byteLength < this.#bytesMax) break;
      this.#chunks.shift();
      this.#bytes -= first.byteLength;
      this.#cutBytes += first.byteLength;
    }
    // A program that writes single bytes must not cost an object for each.
    if (this.#chunks.length > CHUNKS_MAX) {
      this.#chunks.splice(0, this.#chunks.length, Buffer.concat(this.#chunks));
    }
  }

  get cutBytes(): number {
    return this.#cutBytes + Math.max(0, this.#bytes - this.#bytesMax);
  }

  /** The kept bytes as UTF-8; invalid bytes appear as U+FFFD. */
  text(): string {
    const kept = Buffer.concat(this.#chunks).subarray(-this.#bytesMax);
    // If the cut splits a character, the rest of it is dropped.
    const broken = this.cutBytes > 0 ? kept.findIndex((byte) => (byte & 0xc0) !== 0x80) : 0;
    return kept.subarray(broken > 0 && broken <= 3 ? broken : 0).toString("utf8");
  }
}
