/**
 * Keeps the last `bytesMax` bytes of a stream, and counts the dropped ones. It holds at most twice
 * that size, and its work is proportional to the stream's length, however small the chunks are.
 */
export class TailBuffer {
  readonly #bytesMax: number;
  #buffer = Buffer.alloc(0);
  /** How much of the buffer is used. */
  #length = 0;
  #pushedBytes = 0;

  constructor(bytesMax: number) {
    this.#bytesMax = bytesMax;
  }

  push(chunk: Buffer): void {
    this.#pushedBytes += chunk.byteLength;
    const added = chunk.subarray(-this.#bytesMax);
    if (this.#length + added.byteLength > this.#buffer.byteLength) {
      const kept = this.#last(this.#bytesMax - added.byteLength);
      this.#buffer = Buffer.alloc(2 * (kept.byteLength + added.byteLength));
      this.#length = kept.copy(this.#buffer);
    }
    this.#length += added.copy(this.#buffer, this.#length);
  }

  get cutBytes(): number {
    return Math.max(0, this.#pushedBytes - this.#bytesMax);
  }

  /** The kept bytes as UTF-8; invalid bytes appear as U+FFFD. */
  text(): string {
    const kept = this.#last(this.#bytesMax);
    // If the cut splits a character, the rest of it is dropped.
    const broken = this.cutBytes > 0 ? kept.findIndex((byte) => (byte & 0xc0) !== 0x80) : 0;
    return kept.subarray(broken > 0 && broken <= 3 ? broken : 0).toString("utf8");
  }

  #last(bytes: number): Buffer {
    return this.#buffer.subarray(Math.max(0, this.#length - bytes), this.#length);
  }
}
