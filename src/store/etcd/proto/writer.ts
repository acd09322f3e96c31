/** Encodes requests to etcd for the generated code. Its methods are named as in protobufjs. */

/** Memory in which messages are put together; larger messages get their own. */
const SCRATCH_BYTES = 65_536;
/** Most bytes of an integer on the wire. */
const VARINT_BYTES_MAX = 10;
/** Most UTF-8 bytes for one UTF-16 code unit of a string. */
const TEXT_BYTES_MAX = 3;

/** A spare buffer. A new writer takes it, and `finish` puts it back for the next one. */
let scratch: Buffer | undefined;

/**
 * Writes protobuf's wire format straight into memory. The writer of protobufjs creates an object
 * for each field first, which was a fifth of all that a worker allocated.
 */
export class Writer {
  /** ASCII prefix of every key on the wire, invisible everywhere else. */
  readonly namespace: string;
  #bytes: Buffer;
  #at = 0;
  /** For each nested message that is not finished yet, the offset of its length prefix. */
  readonly #open: number[] = [];

  constructor(namespace: string) {
    this.namespace = namespace;
    this.#bytes = scratch ?? Buffer.allocUnsafeSlow(SCRATCH_BYTES);
    scratch = undefined;
  }

  /** Writes an unsigned integer of 32 bits, as tags and lengths are. */
  uint32(value: number): this {
    this.#reserve(VARINT_BYTES_MAX);
    this.#at = writeVarint(this.#bytes, this.#at, value);
    return this;
  }

  /** Writes the number of an enum, which is not negative here. */
  int32(value: number): this {
    return this.uint32(value);
  }

  bool(value: boolean): this {
    return this.uint32(value ? 1 : 0);
  }

  /** Writes a safe integer. */
  int64(value: number): this {
    const isShort = value >= 0 && value < 2 ** 32;
    return isShort ? this.uint32(value) : this.uint64(BigInt.asUintN(64, BigInt(value)));
  }

  uint64(value: bigint): this {
    this.#reserve(VARINT_BYTES_MAX);
    let rest = value;
    for (; rest > 127n; rest >>= 7n) {
      this.#bytes[this.#at] = Number(rest & 127n) | 128;
      this.#at += 1;
    }
    this.#bytes[this.#at] = Number(rest);
    this.#at += 1;
    return this;
  }

  string(text: string): this {
    if (this.shortAscii("", text)) return this;
    this.fork();
    this.#reserve(text.length * TEXT_BYTES_MAX);
    this.#at += this.#bytes.write(text, this.#at, "utf8");
    return this.ldelim();
  }

  /**
   * The fast path for strings: writes `first + second` as one string if it is ASCII and has at most
   * 127 characters, as most keys do. Otherwise it writes nothing and returns false.
   */
  shortAscii(first: string, second: string): boolean {
    const length = first.length + second.length;
    if (length > 127) return false;
    this.#reserve(length + 1);
    const [bytes, start] = [this.#bytes, this.#at + 1];
    bytes[this.#at] = length;
    const isAscii =
      copyAscii(first, bytes, start) && copyAscii(second, bytes, start + first.length);
    if (isAscii) this.#at = start + length;
    return isAscii;
  }

  bytes(value: Uint8Array): this {
    this.uint32(value.byteLength);
    this.#reserve(value.byteLength);
    this.#bytes.set(value, this.#at);
    this.#at += value.byteLength;
    return this;
  }

  /** Begins a message within the message. */
  fork(): this {
    this.#reserve(1);
    this.#open.push(this.#at);
    // Most lengths take one byte; for longer ones the message is moved.
    this.#at += 1;
    return this;
  }

  /** Ends the message that {@link fork} began, and writes its length before it. */
  ldelim(): this {
    const from = this.#open.pop() as number;
    const length = this.#at - from - 1;
    if (length < 128) {
      this.#bytes[from] = length;
      return this;
    }
    this.#reserve(VARINT_BYTES_MAX);
    // `fork` reserved one byte for the length. A varint holds 7 bits per byte, so the message must
    // move right by this many bytes.
    const more = Math.ceil((32 - Math.clz32(length)) / 7) - 1;
    this.#bytes.copyWithin(from + 1 + more, from + 1, this.#at);
    writeVarint(this.#bytes, from, length);
    this.#at += more;
    return this;
  }

  /** Returns the whole message. Nothing can be written after that. */
  finish(): Buffer {
    const message = Buffer.from(this.#bytes.subarray(0, this.#at));
    if (this.#bytes.length === SCRATCH_BYTES) scratch = this.#bytes;
    return message;
  }

  #reserve(length: number): void {
    if (this.#at + length <= this.#bytes.length) return;
    const larger = Buffer.allocUnsafeSlow(2 * (this.#at + length));
    this.#bytes.copy(larger, 0, 0, this.#at);
    this.#bytes = larger;
  }
}

/** Writes an unsigned integer of 32 bits, and returns the position after it. */
function writeVarint(bytes: Buffer, from: number, value: number): number {
  let at = from;
  let rest = value;
  for (; rest > 127; rest >>>= 7) {
    bytes[at] = (rest & 127) | 128;
    at += 1;
  }
  bytes[at] = rest;
  return at + 1;
}

/** Faster than a call of `write` for short texts. Returns whether all characters were ASCII. */
function copyAscii(text: string, bytes: Buffer, start: number): boolean {
  for (let at = 0; at < text.length; at += 1) {
    const code = text.charCodeAt(at);
    if (code > 127) return false;
    bytes[start + at] = code;
  }
  return true;
}
