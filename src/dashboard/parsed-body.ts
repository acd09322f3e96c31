/**
 * Rebuilds a request's body after middleware such as `express.json()` has consumed it, so that our
 * handlers can read it as usual. Bytes and strings are passed on; other values are serialized as
 * JSON again. Parsing may have rounded large integers, so such a body is refused unless the
 * framework has kept its raw bytes.
 */
import { InvalidOptionsError } from "../base/errors.ts";
import { CHARSET } from "../base/text/body-text.ts";

/**
 * Turns what a parser has left into a body, and removes from `headers` the encoding and the charset
 * that it has undone. `raw` is the request's `rawBody`, which Nest and others can keep.
 *
 * @throws InvalidOptionsError (`INVALID_OPTIONS`) if the body or some of its digits are gone.
 */
export function restoreBody(
  parsed: unknown,
  raw: unknown,
  headers: Headers,
  isFastify = false,
): string | Uint8Array {
  if (parsed === undefined) {
    throw new InvalidOptionsError(
      "The server has already read the request body: pass it to dashboard.node as the third " +
        "argument, or to feed.node.",
    );
  }
  if (parsed instanceof Uint8Array) {
    // Express decompresses the bytes, and Fastify does not. A changed length shows which happened.
    const sent = Number(headers.get("content-length") ?? (isFastify ? parsed.length : -1));
    if (sent !== parsed.length) headers.delete("content-encoding");
    return parsed;
  }
  let isRounded = false;
  const json = JSON.stringify(parsed, (_name, value: unknown) => {
    isRounded ||= typeof value === "number" && mayBeRounded(value);
    return typeof value === "bigint" ? String(value) : value;
  });
  if (isRounded) {
    if (typeof raw === "string" || raw instanceof Uint8Array)
      return restoreBody(raw, raw, headers, isFastify);
    throw new InvalidOptionsError(
      "The body has a number beyond 2^53, which the server's JSON parser may have rounded. Mount " +
        "etask as in docs/guides/task-feed.md#mounting, or keep the body's bytes in " +
        "request.rawBody: express.json({ verify: (request, _, b) => { request.rawBody = b; } }).",
    );
  }
  headers.delete("content-encoding");
  headers.delete("content-length");
  const type = headers.get("content-type");
  // The percent escapes in the text of a form are still bytes of its charset.
  const hasEscapes = typeof parsed === "string" && /urlencoded/i.test(type ?? "");
  if (type && !hasEscapes) headers.set("content-type", type.replace(CHARSET, ""));
  return typeof parsed === "string" ? parsed : json;
}

/**
 * Whether parsing may have lost digits that matter. A huge number with few significant digits, such
 * as 6.022e23, is taken for a measurement rather than an id, and is accepted.
 */
function mayBeRounded(value: number): boolean {
  const size = Math.abs(value);
  const isMeasure = size >= 1e21 && Number.isFinite(size) && Number(size.toPrecision(10)) === size;
  return size > Number.MAX_SAFE_INTEGER && !isMeasure;
}
