/** Reads the JSON or the form in a request's body. */
import { isUtf8 } from "node:buffer";
import { InvalidOptionsError } from "../base/errors.ts";
import { requireExactNumbers } from "../base/values/exact-numbers.ts";
import { shown } from "../base/values/options.ts";
import { PayloadTooLargeError } from "../base/values/payload.ts";

const BODY_BYTES_MAX = 2 * 1_048_576;

/** @throws InvalidOptionsError (`INVALID_OPTIONS`) also if the URL has one of `fields`. */
export async function readBody(request: Request, fields: readonly string[]): Promise<unknown> {
  // Other parameters may be meant for `authorize`.
  const { searchParams } = new URL(request.url);
  const stray = fields.find((name) => searchParams.has(name));
  if (stray) throw new InvalidOptionsError(`${stray} belongs in the body, not in the URL.`);
  return parse(await bodyOf(request));
}

/**
 * JSON, or the fields of a form as text; a repeated field becomes a list. `undefined` if empty.
 *
 * @throws InvalidOptionsError (`INVALID_OPTIONS`)
 */
export async function readFormOrJson(request: Request): Promise<unknown> {
  const body = await bodyOf(request);
  const type = request.headers.get("content-type") ?? "";
  const isForm = /^(application\/x-www-form-urlencoded|multipart\/form-data)/i.test(type);
  if (!isForm) return body.length === 0 ? undefined : parse(body);
  // `curl -d` labels JSON as a form, and a form that a framework has parsed arrives as JSON.
  if (/^\s*[{["]/.test(body.toString())) return parse(body);
  const form = await new Response(body, { headers: { "content-type": type } })
    .formData()
    .catch(() => {
      throw new InvalidOptionsError("The request is not a valid form.");
    });
  const fields = new Map<string, string[]>();
  for (const [name, value] of form) {
    if (typeof value !== "string") {
      throw new InvalidOptionsError(`The field ${shown(name)} is a file. Send only text.`);
    }
    if (!fields.has(name)) fields.set(name, []);
    fields.get(name)?.push(value);
  }
  return Object.fromEntries(
    [...fields].map(([name, all]) => [name, all.length > 1 ? all : all[0]]),
  );
}

/** Measured while reading, because the length need not be declared. */
async function bodyOf({ body, bodyUsed }: Request): Promise<Buffer> {
  if (bodyUsed) {
    throw new InvalidOptionsError(
      "The server has already read the request body: make it read request.clone() instead.",
    );
  }
  const parts: Uint8Array[] = [];
  let bytes = 0;
  for await (const part of body ?? []) {
    bytes += part.length;
    if (bytes > BODY_BYTES_MAX) {
      throw new PayloadTooLargeError(
        `The request body is too large: at most ${BODY_BYTES_MAX} bytes are allowed.`,
      );
    }
    parts.push(part);
  }
  return Buffer.concat(parts);
}

function parse(body: Buffer): unknown {
  if (!isUtf8(body)) throw new InvalidOptionsError("The request is not valid UTF-8.");
  const text = body.toString();
  let value: unknown;
  try {
    value = JSON.parse(text);
  } catch {
    throw new InvalidOptionsError("The request is not valid JSON.");
  }
  requireExactNumbers("The request", text);
  return value;
}
