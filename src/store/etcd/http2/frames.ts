/** Encodes and parses HTTP/2 frames for the etcd driver's own HTTP/2 client (`connection.ts`). */

/** An HTTP/2 frame: a head of nine bytes and a payload (RFC 9113, section 4). */
export interface Frame {
  readonly type: number;
  readonly flags: number;
  /** The stream concerned; 0 for the connection itself. */
  readonly stream: number;
  /** Its memory may be reused for the next frame. */
  readonly payload: Buffer;
}

/** The frame types used here; others are skipped. */
export const FRAME = {
  data: 0,
  headers: 1,
  reset: 3,
  settings: 4,
  push: 5,
  ping: 6,
  goAway: 7,
  window: 8,
  continuation: 9,
} as const;

/** The flags of frames; their meaning depends on the type. */
export const FLAG = { ack: 1, endStream: 1, endHeaders: 4, padded: 8, priority: 32 } as const;

/** Largest payload, unless the other side has allowed more. */
export const FRAME_BYTES_MAX = 16_384;

const HEAD_BYTES = 9;

/** The head of a frame with a payload of this length. */
export function frameHead(
  length: number,
  { type, flags, stream }: Pick<Frame, "type" | "flags" | "stream">,
): Buffer {
  const head = Buffer.allocUnsafe(HEAD_BYTES);
  head.writeUIntBE(length, 0, 3);
  head[3] = type;
  head[4] = flags;
  head.writeUInt32BE(stream, 5);
  return head;
}

/** Encodes consecutive 32-bit numbers. */
export function encodeUint32s(...values: readonly number[]): Buffer {
  const bytes = Buffer.allocUnsafe(values.length * 4);
  for (const [index, value] of values.entries()) bytes.writeUInt32BE(value, index * 4);
  return bytes;
}

/** The payload of a data or header frame without padding and priority. */
export function withoutPadding({ type, flags, payload }: Frame): Buffer {
  const padding = flags & FLAG.padded ? (payload[0] ?? 0) : 0;
  const priority = type === FRAME.headers && flags & FLAG.priority ? 5 : 0;
  const start = (flags & FLAG.padded ? 1 : 0) + priority;
  return payload.subarray(start, payload.length - padding);
}

/** Splits the bytes of a connection into frames. */
export class FrameReader {
  /** The incomplete frame at the end of the last chunk. */
  readonly #partial: Buffer = Buffer.allocUnsafe(HEAD_BYTES + FRAME_BYTES_MAX);
  #partialBytes = 0;

  /**
   * Calls `onFrame` for each frame that `bytes` complete.
   *
   * @throws RangeError when a frame is too long.
   */
  read(bytes: Buffer, onFrame: (frame: Frame) => void): void {
    let at = 0;
    while (at < bytes.length) {
      // Normally a frame lies within one chunk, and is passed on without a copy. A frame that spans
      // chunks is assembled in `#partial`.
      const whole = this.#partialBytes === 0 ? frameAt(bytes, at) : undefined;
      if (whole !== undefined) {
        at += HEAD_BYTES + whole.payload.length;
        onFrame(whole);
        continue;
      }
      at += this.#fillPartial(bytes, at);
      const frame = this.#partialBytes < HEAD_BYTES ? undefined : frameAt(this.#partial, 0);
      if (frame === undefined || this.#partialBytes < HEAD_BYTES + frame.payload.length) continue;
      this.#partialBytes = 0;
      onFrame(frame);
    }
  }

  /**
   * Copies the missing bytes of the incomplete frame's head or, if the head is complete, of its
   * payload. Returns how many bytes it has consumed.
   */
  #fillPartial(bytes: Buffer, at: number): number {
    const known = this.#partialBytes;
    const wanted = known < HEAD_BYTES ? HEAD_BYTES : HEAD_BYTES + payloadLength(this.#partial, 0);
    const copied = bytes.copy(
      this.#partial,
      known,
      at,
      Math.min(bytes.length, at + wanted - known),
    );
    this.#partialBytes += copied;
    return copied;
  }
}

/** The frame at `at`, if it is complete. */
function frameAt(bytes: Buffer, at: number): Frame | undefined {
  if (bytes.length - at < HEAD_BYTES) return undefined;
  const start = at + HEAD_BYTES;
  const end = start + payloadLength(bytes, at);
  if (end > bytes.length) return undefined;
  return {
    type: bytes[at + 3] ?? 0,
    flags: bytes[at + 4] ?? 0,
    // The first bit is reserved.
    stream: bytes.readUInt32BE(at + 5) & 0x7fffffff,
    payload: bytes.subarray(start, end),
  };
}

function payloadLength(bytes: Buffer, at: number): number {
  const length = bytes.readUIntBE(at, 3);
  if (length <= FRAME_BYTES_MAX) return length;
  throw new RangeError(
    `The server sent a frame of ${length} bytes; at most ${FRAME_BYTES_MAX} are allowed.`,
  );
}
