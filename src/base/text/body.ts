/**
 * Reads the body of an HTTP request or response that another program has sent. `readBytes` reads it
 * up to a size limit and decompresses it, and `bodyText` decodes the bytes to text. Real senders
 * often mislabel the compression or the charset, so both tolerate the common mistakes.
 */
import { isUtf8 } from "node:buffer";
import { promisify } from "node:util";
import { brotliDecompress, gunzip, inflate, inflateRaw } from "node:zlib";
import { InvalidOptionsError, messageOf } from "../errors.ts";
import { shown } from "../values/options.ts";
import { PayloadTooLargeError } from "../values/payload.ts";
import { type Chunks, readBeyond } from "./body-chunks.ts";
import { markedCharset } from "./byte-order-mark.ts";

/** The most layers of compression that a body may have. */
const ENCODINGS_MAX = 2;
const EXCERPT_BYTES = 4_096;
/**
 * Values of `Content-Encoding` that need no decompression. Some senders put their charset there,
 * and S3 leaves `aws-chunked` from the upload.
 */
const UNCOMPRESSED = /^(identity|none|utf-?8|aws-chunked|)$/;
/** How far into a document its own declaration of a charset is looked for. */
const HEAD_BYTES = 1_024;
const XML_CHARSET = /^\s*<\?xml\s[^>]*?\bencoding\s*=\s*["']([\w.:-]+)/;
const HTML_CHARSET = /<meta\s[^>]*?\bcharset\s*=\s*["']?([\w.:-]+)/i;
const UTF16_LABEL = /^(utf-?16|ucs-2|unicode)/i;

/** The `charset` parameter of a `Content-Type`. */
export const CHARSET: RegExp = /;\s*charset\s*=\s*["']?([^\s"';,]+)["']?/i;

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
  return decompress(sent, body.encoding, bytesMax).catch((error) => {
    // A gateway has decompressed it and left the header, or the sender misuses the header.
    if (!(error instanceof PayloadTooLargeError) && isPlainText(sent)) return sent;
    throw error;
  });
}

/** The beginning of a body, for an error message. It is empty if it cannot be decompressed. */
export async function readExcerpt(body: SentBody, bytesMax: number): Promise<Buffer> {
  const sent = (await readBeyond(body.chunks, EXCERPT_BYTES)).subarray(0, EXCERPT_BYTES);
  const asSent = () => (isPlainText(sent) ? sent : Buffer.alloc(0));
  return decompress(sent, body.encoding, bytesMax).catch(asSent);
}

/** Undoes a `Content-Encoding`, and stops as soon as the result exceeds `bytesMax`. */
async function decompress(body: Buffer, header: string, bytesMax: number): Promise<Buffer> {
  const named = header.toLowerCase().split(",");
  const encodings = named.map((name) => name.trim()).filter((name) => !UNCOMPRESSED.test(name));
  let bytes = body;
  for (const encoding of body.length === 0 ? [] : encodings.reverse()) {
    const decompressor = decompressorOf(encoding, bytes);
    if (!decompressor || encodings.length > ENCODINGS_MAX) {
      throw new UnsupportedBodyError(
        `The body's Content-Encoding must be gzip, deflate or br; got ${shown(header)}.`,
      );
    }
    bytes = await promisify(decompressor)(bytes, { maxOutputLength: bytesMax }).catch((cause) => {
      throw cause.code === "ERR_BUFFER_TOO_LARGE"
        ? new PayloadTooLargeError(`The body has more than ${bytesMax} bytes once decompressed.`)
        : new InvalidOptionsError(`The body is not valid ${encoding}: ${messageOf(cause)}.`);
    });
  }
  return bytes;
}

function decompressorOf(encoding: string, [first = 0]: Buffer): typeof gunzip | undefined {
  if (encoding === "gzip" || encoding === "x-gzip") return gunzip;
  // Some senders leave out the zlib header.
  if (encoding === "deflate") return (first & 0x0f) === 8 ? inflate : inflateRaw;
  return encoding === "br" ? brotliDecompress : undefined;
}

/**
 * Decodes a body by its byte-order mark, or else by the charset of its `Content-Type`, or else by
 * the one that an XML or HTML document declares.
 *
 * @throws the errors of {@link decoderOf}.
 */
export function bodyText(body: Uint8Array, type: string, fatal = true): string {
  const charset = markedCharset(body) ?? headerCharset(body, type) ?? documentCharset(body, type);
  return decoderOf(charset, fatal)(body);
}

/** The charset of a `Content-Type`, unless the body shows that a label of UTF-16 is wrong. */
export function headerCharset(body: Uint8Array, type: string): string | undefined {
  const declared = CHARSET.exec(type)?.[1];
  if (!UTF16_LABEL.test(declared ?? "")) return declared;
  if (body[0] === 0 && /^utf-16$/i.test(declared ?? "")) return "utf-16be";
  // In UTF-16, the punctuation of any format has NUL bytes. Chinese prose may have none.
  const isProse = /^text\/plain/i.test(type) && !(isUtf8(body) && /^\s*[{["<]/.test(headOf(body)));
  return isProse || body.includes(0) ? declared : undefined;
}

/** The charset that an XML or HTML document declares in its first bytes. */
function documentCharset(body: Uint8Array, type: string): string | undefined {
  const head = headOf(body);
  if (head.startsWith("<\0?\0")) return "utf-16le";
  if (head.startsWith("\0<\0?")) return "utf-16be";
  const ofHtml = /^text\/html/i.test(type) ? HTML_CHARSET.exec(head) : undefined;
  const declared = (XML_CHARSET.exec(head) ?? ofHtml)?.[1];
  // A declaration that could be read as ASCII is not in UTF-16, whatever it says.
  return UTF16_LABEL.test(declared ?? "") ? undefined : declared;
}

function headOf(body: Uint8Array): string {
  return Buffer.from(body.subarray(0, HEAD_BYTES)).toString("latin1");
}

/** Whether bytes are text in UTF-8, and not in UTF-16 or ISO-2022, which have NUL and ESC. */
function isPlainText(bytes: Uint8Array): boolean {
  return isUtf8(bytes) && !bytes.includes(0) && !bytes.includes(0x1b);
}

/**
 * The decoder of a charset. It reads UTF-8 where the charset is unknown or does not fit the bytes.
 * Unless `fatal`, it replaces invalid bytes.
 *
 * The decoder throws UnsupportedBodyError, or InvalidOptionsError for invalid bytes.
 */
export function decoderOf(charset = "utf-8", fatal = true): (bytes: Uint8Array) => string {
  let decoder: InstanceType<typeof TextDecoder>;
  try {
    decoder = new TextDecoder(charset, { fatal });
  } catch {
    return (bytes) => {
      if (!fatal || isPlainText(bytes)) return Buffer.from(bytes).toString();
      throw new UnsupportedBodyError(`The body's charset ${shown(charset)} is unknown. Use UTF-8.`);
    };
  }
  return (bytes) => {
    // Many libraries label all text as Latin-1, in which real text is hardly ever valid UTF-8.
    if (decoder.encoding === "windows-1252" && isUtf8(bytes)) return Buffer.from(bytes).toString();
    try {
      // Without `stream`, some versions of Node misread the € and the quotes of Windows-1252.
      return decoder.decode(bytes, { stream: true }) + decoder.decode();
    } catch {
      if (isPlainText(bytes)) {
        // The failed decoder may still hold a part of a character.
        decoder = new TextDecoder(charset, { fatal });
        return Buffer.from(bytes).toString();
      }
      throw new InvalidOptionsError(
        `The body is not valid ${decoder.encoding.toUpperCase()}. Declare its charset in the ` +
          "Content-Type header, or in a form's _charset_ field.",
      );
    }
  };
}
