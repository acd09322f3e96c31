/** Encodes request headers and decodes response headers for the etcd driver's HTTP/2 client. */
import { decodeHuffman } from "./huffman.ts";

/**
 * # Header fields on the wire (HPACK, RFC 7541)
 *
 * Both sides may keep a table of earlier fields and refer to them by number. We send no fields that
 * would have to be kept, and ask the same of the server (`SETTINGS_HEADER_TABLE_SIZE` of 0). So
 * each block is complete by itself: no state can get out of step, and an encoded block can be
 * reused.
 */
export type Fields = ReadonlyMap<string, string>;

/** The static table, from index 1 (appendix A), as `name` or `name=value`. */
const STATIC_TABLE: readonly (readonly [name: string, value: string])[] = `
  :authority :method=GET :method=POST :path=/ :path=/index.html :scheme=http :scheme=https
  :status=200 :status=204 :status=206 :status=304 :status=400 :status=404 :status=500
  accept-charset accept-encoding=gzip,deflate accept-language accept-ranges accept
  access-control-allow-origin age allow authorization cache-control content-disposition
  content-encoding content-language content-length content-location content-range content-type
  cookie date etag expect expires from host if-match if-modified-since if-none-match if-range
  if-unmodified-since last-modified link location max-forwards proxy-authenticate
  proxy-authorization range referer refresh retry-after server set-cookie
  strict-transport-security transfer-encoding user-agent vary via www-authenticate
`
  .trim()
  .split(/\s+/)
  .map((field) => {
    const [name = "", value = ""] = field.split("=");
    return [name, value];
  });

/** A field's representation is in the high bits of its first byte. The low bits begin a number. */
const INDEXED = { flag: 0x80, bits: 7 };
/** A literal field "with incremental indexing". It is read like any other literal. */
const INCREMENTAL = { flag: 0x40, bits: 6 };
const TABLE_SIZE = { flag: 0x20, bits: 5 };
/** "Never indexed": no intermediary may keep it either, because it may be a token. */
const NEVER_INDEXED = { flag: 0x10, bits: 4 };
/** A string starts with a flag for Huffman coding, and its length. */
const TEXT = { huffman: 0x80, bits: 7 };

/**
 * Encodes fields in their order. The block starts by setting the dynamic table's size to 0. A
 * server whose table is smaller than the default requires such an update.
 */
export function encodeFields(fields: Fields): Buffer {
  const pieces: Buffer[] = [Buffer.of(TABLE_SIZE.flag)];
  for (const [name, value] of fields) {
    const index = STATIC_TABLE.findIndex(([each, text]) => each === name && text === value);
    if (index >= 0) pieces.push(encodeNumber(index + 1, INDEXED.bits, INDEXED.flag));
    else pieces.push(Buffer.of(NEVER_INDEXED.flag), encodeText(name), encodeText(value));
  }
  return Buffer.concat(pieces);
}

function encodeText(text: string): Buffer {
  const bytes = Buffer.from(text, "latin1");
  return Buffer.concat([encodeNumber(bytes.length, TEXT.bits, 0), bytes]);
}

/**
 * Encodes an integer (RFC 7541, section 5.1). It starts in the low `bits` of the first byte, after
 * `flag`. What does not fit there follows in groups of seven bits.
 */
function encodeNumber(value: number, bits: number, flag: number): Buffer {
  const prefixMax = 2 ** bits - 1;
  if (value < prefixMax) return Buffer.of(flag | value);
  const bytes = [flag | prefixMax];
  let rest = value - prefixMax;
  for (; rest > 127; rest = Math.floor(rest / 128)) bytes.push((rest % 128) | 128);
  return Buffer.from([...bytes, rest]);
}

/** A cache of the last decoded blocks. Nearly all responses have the same headers and trailers. */
const recent: { readonly bytes: Buffer; readonly fields: Fields }[] = [];
const RECENT_MAX = 4;

/** Decodes a block of fields. @throws RangeError when it is not valid. */
export function decodeFields(block: Uint8Array): Fields {
  for (const { bytes, fields } of recent) if (bytes.equals(block)) return fields;
  const fields = readFields(block);
  if (recent.unshift({ bytes: Buffer.from(block), fields }) > RECENT_MAX) recent.pop();
  return fields;
}

function readFields(block: Uint8Array): Fields {
  const reader = new BlockReader(block);
  const fields = new Map<string, string>();
  while (!reader.ended) {
    const [name, value] = reader.field() ?? [];
    if (name !== undefined && value !== undefined) fields.set(name, value);
  }
  return fields;
}

class BlockReader {
  readonly #block: Uint8Array;
  #at = 0;

  constructor(block: Uint8Array) {
    this.#block = block;
  }

  get ended(): boolean {
    return this.#at >= this.#block.length;
  }

  /** The next field; `undefined` for a change of the table's size. */
  field(): readonly [name: string, value: string] | undefined {
    const first = this.#block[this.#at] ?? 0;
    if (first & INDEXED.flag) return staticField(this.#number(INDEXED.bits));
    if ((first & (INCREMENTAL.flag | TABLE_SIZE.flag)) === TABLE_SIZE.flag) {
      this.#number(TABLE_SIZE.bits);
      return undefined;
    }
    const nameIndex = this.#number(
      first & INCREMENTAL.flag ? INCREMENTAL.bits : NEVER_INDEXED.bits,
    );
    const name = nameIndex === 0 ? this.#text() : staticField(nameIndex)[0];
    return [name, this.#text()];
  }

  #text(): string {
    const isHuffman = ((this.#block[this.#at] ?? 0) & TEXT.huffman) !== 0;
    const length = this.#number(TEXT.bits);
    const bytes = this.#block.subarray(this.#at, this.#at + length);
    if (bytes.length < length) throw new RangeError("A header field is truncated.");
    this.#at += length;
    return isHuffman ? decodeHuffman(bytes) : Buffer.from(bytes).toString("latin1");
  }

  /** Reads an integer; the reverse of {@link encodeNumber}. */
  #number(bits: number): number {
    const prefixMax = 2 ** bits - 1;
    let value = this.#byte() & prefixMax;
    if (value < prefixMax) return value;
    for (let factor = 1; factor < 2 ** 28; factor *= 128) {
      const byte = this.#byte();
      value += (byte & 127) * factor;
      if (byte < 128) return value;
    }
    throw new RangeError("A number in a header field is too large.");
  }

  #byte(): number {
    const byte = this.#block[this.#at];
    if (byte === undefined) throw new RangeError("A header field is truncated.");
    this.#at += 1;
    return byte;
  }
}

function staticField(index: number): readonly [name: string, value: string] {
  const field = STATIC_TABLE[index - 1];
  if (field === undefined) throw new RangeError(`Header field ${index} is not defined.`);
  return field;
}
