/**
 * Reads the body of an HTTP request or response that another program has sent, up to a size limit,
 * and decompresses it as its `Content-Encoding` says. `body-text.ts` decodes the bytes.
 */
import { promisify } from "node:util";
import { brotliDecompress, gunzip, inflate } from "node:zlib";
import { InvalidOptionsError, messageOf } from "../errors.ts";
import { shown } from "../values/options.ts";
import { PayloadTooLargeError } from "../values/payload.ts";
import { type Chunks, readBeyond } from "./body-chunks.ts";

const EXCERPT_BYTES = 4_096;
/**
 * Values of `Content-Encoding` that need no decompression. Some senders put their charset there,
 * and S3 leaves `aws-chunked` from the upload.
 */
const UNCOMPRESSED = /^(identity|none|utf-?8|aws-chunked|)$/;
const DECOMPRESSORS = new Map([
  ["gzip", promisify(gunzip)],
  ["x-gzip", promisify(gunzip)],
  ["deflate", promisify(inflate)],
  ["br", promisify(brotliDecompress)],
]);

/** The body has an encoding or a charset that is unknown, which is status 415. */
export class UnsupportedBodyError extends InvalidOptionsError {}

/** A body as it is sent. */
export interface SentBody {
  readonly chunks: Chunks;
  /** Its `Content-Encoding`. */
  readonly encoding: string;
  /** Its `Content-Length`, which may be missing. */
  readonly length: number;
}

/**
 * Reads and decompresses a body. `bytesMax` bounds it both as sent and as decompressed.
 *
 * @throws UnsupportedBodyError, PayloadTooLargeError, or InvalidOptionsError if it is damaged.
 */
export async function readBytes(body: SentBody, bytesMax: number): Promise<Buffer> {
  const sent = body.length > bytesMax ? undefined : await readBeyond(body.chunks, bytesMax);
  if (!sent || sent.length > bytesMax) {
    throw new PayloadTooLargeError(`The body is too large: at most ${bytesMax} bytes are allowed.`);
  }
  return decompress(sent, body.encoding, bytesMax);
}

/** The beginning of a body, for an error message. It is empty if it cannot be decompressed. */
export async function readExcerpt(body: SentBody, bytesMax: number): Promise<Buffer> {
  const sent = (await readBeyond(body.chunks, EXCERPT_BYTES)).subarray(0, EXCERPT_BYTES);
  return decompress(sent, body.encoding, bytesMax).catch(() => Buffer.alloc(0));
}

/** Undoes a `Content-Encoding`, and stops as soon as the result exceeds `bytesMax`. */
async function decompress(body: Buffer, header: string, bytesMax: number): Promise<Buffer> {
  const named = header.toLowerCase().split(",");
  const encodings = named.map((name) => name.trim()).filter((name) => !UNCOMPRESSED.test(name));
  if (encodings.length === 0 || body.length === 0) return body;
  const encoding = encodings.join();
  const decompressor = DECOMPRESSORS.get(encoding);
  if (!decompressor) {
    throw new UnsupportedBodyError(
      `The body's Content-Encoding must be gzip, deflate or br; got ${shown(header)}.`,
    );
  }
  return decompressor(body, { maxOutputLength: bytesMax }).catch((cause) => {
    throw cause.code === "ERR_BUFFER_TOO_LARGE"
      ? new PayloadTooLargeError(`The body has more than ${bytesMax} bytes once decompressed.`)
      : new InvalidOptionsError(`The body is not valid ${encoding}: ${messageOf(cause)}.`);
  });
}
