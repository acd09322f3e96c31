/**
 * Reads an HTTP body from outside, whether of a request or of a response: first its
 * `Content-Encoding`, then its charset.
 */
import { isUtf8 } from "node:buffer";
import { promisify } from "node:util";
import { brotliDecompress, gunzip, inflate, inflateRaw } from "node:zlib";
import { InvalidOptionsError, messageOf } from "../errors.ts";
import { shown } from "../values/options.ts";
import { PayloadTooLargeError } from "../values/payload.ts";
import { markedCharset } from "./byte-order-mark.ts";

const ENCODINGS_MAX = 2;
/** Some senders put their charset into `Content-Encoding`. */
const UNCOMPRESSED = /^(identity|none|utf-?8|)$/;

/** The `charset` parameter of a `Content-Type`. */
export const CHARSET: RegExp = /;\s*charset\s*=\s*["']?([^\s"';,]+)["']?/i;

/** The body has an encoding or a charset that is unknown, which is status 415. */
export class UnsupportedBodyError extends InvalidOptionsError {}

/**
 * Undoes a `Content-Encoding`, and stops as soon as the result exceeds `bytesMax`.
 *
 * @throws UnsupportedBodyError, PayloadTooLargeError, or InvalidOptionsError if it is damaged.
 */
export async function decompress(body: Buffer, header: string, bytesMax: number): Promise<Buffer> {
  const named = header.toLowerCase().split(",");
  const encodings = named.map((name) => name.trim()).filter((name) => !UNCOMPRESSED.test(name));
  let bytes = body;
  for (const encoding of body.length === 0 ? [] : encodings.reverse()) {
    const undo = decompressorOf(encoding, bytes);
    if (!undo || encodings.length > ENCODINGS_MAX) {
      throw new UnsupportedBodyError(
        `The body's Content-Encoding must be gzip, deflate or br; got ${shown(header)}.`,
      );
    }
    bytes = await promisify(undo)(bytes, { maxOutputLength: bytesMax }).catch((cause) => {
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
 * Decodes a body by its byte-order mark, or else by the charset of its `Content-Type`.
 *
 * @throws the errors of {@link decoderOf}.
 */
export function bodyText(body: Uint8Array, type: string, fatal = true): string {
  const declared = CHARSET.exec(type)?.[1];
  const isBigEndian = body[0] === 0 && /^utf-16$/i.test(declared ?? "");
  const decode = decoderOf(markedCharset(body) ?? (isBigEndian ? "utf-16be" : declared), fatal);
  return decode(body);
}

/** Whether bytes are text in UTF-8, and not in UTF-16 or ISO-2022, which have NUL and ESC. */
export function isPlainText(bytes: Uint8Array): boolean {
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
        // The failed one may still hold a part of a character.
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
