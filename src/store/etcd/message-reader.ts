/**
 * gRPC's message framing. Within an HTTP/2 stream, each message is preceded by five bytes. Requests
 * get that prefix from {@link framed}, and {@link MessageReader} splits a response into messages.
 */

/** The prefix of each message: a flag for compression, and its length. */
const HEAD_BYTES = 5;

/** Adds gRPC's prefix to a message. */
export function framed(message: Uint8Array): Buffer {
  const bytes = Buffer.allocUnsafe(HEAD_BYTES + message.length);
  bytes[0] = 0;
  bytes.writeUInt32BE(message.length, 1);
  bytes.set(message, HEAD_BYTES);
  return bytes;
}

/** Reassembles the messages of a stream from chunks of any length. */
export class MessageReader {
  readonly #bytesMax: number;
  readonly #head: Buffer = Buffer.allocUnsafe(HEAD_BYTES);
  #headBytes = 0;
  #message: Buffer | undefined;
  #messageBytes = 0;

  constructor(bytesMax: number) {
    this.#bytesMax = bytesMax;
  }

  /** Whether the last message is still incomplete. */
  get partial(): boolean {
    return this.#message !== undefined;
  }

  /**
   * Calls `onMessage` for each message that `bytes` complete; each has memory of its own.
   *
   * @throws MessageTooLargeError, and what `onMessage` throws
   */
  read(bytes: Buffer, onMessage: (message: Buffer) => void): void {
    let at = 0;
    while (at < bytes.length) {
      if (this.#message === undefined) {
        const copied = bytes.copy(this.#head, this.#headBytes, at);
        this.#headBytes += copied;
        at += copied;
        if (this.#headBytes < HEAD_BYTES) return;
        this.#message = this.#begin();
      }
      const message = this.#message;
      const copied = bytes.copy(message, this.#messageBytes, at);
      this.#messageBytes += copied;
      at += copied;
      if (this.#messageBytes < message.length) return;
      this.#message = undefined;
      onMessage(message);
    }
  }

  /** Allocates memory for the message whose prefix is complete. */
  #begin(): Buffer {
    const [compressed] = this.#head;
    if (compressed)
      throw new RangeError("The response is compressed, but compression was not requested.");
    const length = this.#head.readUInt32BE(1);
    if (length > this.#bytesMax) throw new MessageTooLargeError(length, this.#bytesMax);
    this.#messageBytes = 0;
    this.#headBytes = 0;
    return Buffer.allocUnsafe(length);
  }
}

/** A server sent a message beyond the size limit. */
export class MessageTooLargeError extends Error {
  constructor(bytes: number, bytesMax: number) {
    super(`The response has ${bytes} bytes; the maximum is ${bytesMax}.`);
  }
}
