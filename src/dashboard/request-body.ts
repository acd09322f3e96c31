/**
 * Reads and parses request bodies, with a size limit. `readBody` is strict, and serves the
 * dashboard's JSON API. `readFormOrJson` is lenient, because it also serves callbacks from
 * third-party webhooks and HTML forms, which come in several formats. JSON is always UTF-8.
 */
import { InvalidOptionsError, messageOf } from "../base/errors.ts";
import { readBytes } from "../base/text/body.ts";
import { bodyText, charsetOf, lenientBodyText, textIn } from "../base/text/body-text.ts";
import { systemClock } from "../base/time/clock.ts";
import { requireExactNumbers } from "../base/values/exact-numbers.ts";
import { replaceLargeNumbers } from "../base/values/large-numbers.ts";
import { shown } from "../base/values/options.ts";
import { allowedBytes, type BytesMax, PayloadTooLargeError } from "../base/values/payload.ts";
import { discardBody } from "./unread-body.ts";

const BODY_BYTES_MAX = 2 * 1_048_576;
const FIELDS_MAX = 50_000;

/** @throws InvalidOptionsError (`INVALID_OPTIONS`) also if the URL has one of `fields`. */
export async function readBody(
  request: Request,
  fields: readonly string[],
  payloadBytesMax: BytesMax,
): Promise<unknown> {
  // Other parameters may be meant for `authorize`.
  const { searchParams } = new URL(request.url);
  const misplacedField = fields.find((name) => searchParams.has(name));
  if (misplacedField)
    throw new InvalidOptionsError(`${misplacedField} belongs in the body, not in the URL.`);
  // Twice the payload, because a sender may escape characters or indent.
  const body = await bodyOf(request, Math.max(BODY_BYTES_MAX, 2 * allowedBytes(payloadBytesMax)));
  const text = textIn("utf-8", body);
  const value = parse(text);
  requireExactNumbers("The request", text);
  return value;
}

/**
 * JSON, or the fields of a form as text; a repeated field becomes a list. `undefined` for empty
 * JSON. The sender cannot be changed, so a number that JavaScript cannot hold becomes a string.
 *
 * @throws InvalidOptionsError (`INVALID_OPTIONS`)
 */
export async function readFormOrJson(request: Request): Promise<unknown> {
  const body = await bodyOf(request, BODY_BYTES_MAX);
  const type = request.headers.get("content-type") ?? "";
  const isMultipart = /^multipart\/form-data/i.test(type);
  const isForm = isMultipart || /^application\/x-www-form-urlencoded/i.test(type);
  if (body.length === 0) return isForm ? {} : undefined;
  // `curl -d` labels JSON as a form, and a form that a framework has parsed arrives as JSON.
  if (isForm && !/^\s*[{["]/.test(lenientBodyText(body, ""))) {
    return valueOfForm(isMultipart ? await multipartFields(body, type) : formFields(body, type));
  }
  const text = textIn("utf-8", body);
  if (text.trim() === "") return undefined;
  const value = parse(text);
  const exact = replaceLargeNumbers(text, (digits) => `"${digits}"`);
  return exact === text ? value : parse(exact);
}

/**
 * Parses a URL-encoded form into name-value pairs. Percent escapes are bytes in the form's charset,
 * so `URLSearchParams`, which assumes UTF-8, cannot be used.
 */
function formFields(body: Buffer, type: string): string[][] {
  const charset = charsetOf(type);
  const decode = (escaped: string) => textIn(charset, unescaped(escaped));
  // A line break in a value is escaped, so a bare one only ends a file, or the output of `echo`.
  const text = body.toString("latin1").replace(/\r?\n$/, "");
  const fields = text.split("&", FIELDS_MAX + 1);
  if (fields.length > FIELDS_MAX) {
    throw new PayloadTooLargeError(`The form has more than ${FIELDS_MAX} fields.`);
  }
  return fields.filter(Boolean).map((pair) => pair.split(/=(.*)/s, 2).map(decode));
}

function unescaped(latin1: string): Buffer {
  const byteOf = (_: string, hex: string) => String.fromCharCode(Number.parseInt(hex, 16));
  return Buffer.from(latin1.replaceAll("+", " ").replace(/%([\da-f]{2})/gi, byteOf), "latin1");
}

/**
 * Parses a multipart form. `formData` supports only UTF-8, so the form is parsed twice: first to
 * find files, which are no text in any charset, and again after decoding.
 */
async function multipartFields(body: Buffer, type: string): Promise<string[][]> {
  const read = (from: Buffer | string) =>
    new Response(from, { headers: { "content-type": type } }).formData().catch(() => {
      throw new InvalidOptionsError("The request is not a valid form.");
    });
  const form = await read(body);
  const [file] = [...form].find(([, value]) => typeof value !== "string") ?? [];
  if (file !== undefined) {
    throw new InvalidOptionsError(`The field ${shown(file)} is a file. Send only text.`);
  }
  return [...(await read(bodyText(body, type)))] as string[][];
}

function valueOfForm(form: readonly string[][]): unknown {
  const fields = [...Map.groupBy(form, ([name = ""]) => name)].map(([name, pairs]) => {
    const values = pairs.map(([, value = ""]) => value);
    return [name, values.length > 1 ? values : values[0]];
  });
  return Object.fromEntries(fields);
}

async function bodyOf({ body, bodyUsed, headers }: Request, bytesMax: number): Promise<Buffer> {
  if (bodyUsed) {
    throw new InvalidOptionsError(
      "The server has already read the request body: make it read request.clone() instead.",
    );
  }
  if (!body) return Buffer.alloc(0);
  const chunks = body[Symbol.asyncIterator]();
  const encoding = headers.get("content-encoding") ?? "";
  const length = Number(headers.get("content-length"));
  return readBytes({ chunks, encoding, length }, bytesMax).catch((error) => {
    // Drain the rest: servers leave that to the handler, and some hang if it cancels the body.
    void discardBody(chunks, systemClock)
      .then(() => chunks.return?.())
      .catch(() => {});
    throw error;
  });
}

function parse(text: string): unknown {
  try {
    return JSON.parse(text);
  } catch (cause) {
    throw new InvalidOptionsError(`The request is not valid JSON: ${messageOf(cause)}.`, { cause });
  }
}
