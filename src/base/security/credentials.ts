/**
 * Masks credentials in errors before they are stored. HTTP and database libraries attach whole
 * requests to their errors, with passwords in URLs and headers for authorization and cookies. Only
 * those are replaced by `***`; all other fields stay, because handlers make decisions by them.
 *
 * `maskedJson` walks a value. It masks a field that is named like such a header, and searches every
 * other string for credentials within its text. A string that is itself JSON is parsed and walked
 * in turn. Every search takes linear time.
 */

import { unlessThrows } from "../unless-throws.ts";
import { MASK, withoutUrlPasswords } from "./url-passwords.ts";

/**
 * What may precede a header's name, as in `x-api-key` or `HTTP_COOKIE`. Without a hyphen only known
 * prefixes count, because a field such as `card_authorization` is no header.
 */
const HEADER_PREFIX = "(?:(?:http|proxy|set)_?|(?:[a-z]{1,20}-){0,3})";
const HEADER = `${HEADER_PREFIX}(?:authorization|cookie|api-key|(?:auth|access|security|private)-token)`;
const HEADER_NAME = new RegExp(`^${HEADER}$`, "i");

/** Names that are also those of ordinary fields, such as a payment's `authorization`. */
const AMBIGUOUS_NAME = /^(?!http|proxy|x-).*authorization$/i;

/** The starts of the values of an Authorization header. */
const AUTH_SCHEMES: readonly RegExp[] = [
  /^ *(?:Bearer|Basic|Digest|Negotiate|NTLM|DPoP|JWT|Bot|Client-ID|SSWS|Splunk|AWS|HMAC[\w-]*) +\S/i,
  // Such as Token, ApiKey and OAuth.
  /^ *[\w-]*(?:token|key|auth) +\S/i,
  // Any scheme with parameters: `Signature keyId=abc`.
  /^ *[\w-]+ +\w+=/,
];

/** Headers within a text. The first group is what precedes the secret. */
const HEADERS_IN_TEXT: readonly RegExp[] = [
  // A line of a request, or an argument of curl or git: `> Cookie: a=b`, `-H X-Api-Key: abc`.
  new RegExp(String.raw`((?:^[> \t]*|-H ?|header[ =])${HEADER}: *)[^\s"'].*`, "gim"),
  // The same in quotes: `"Cookie: a=b"`.
  new RegExp(String.raw`((["'])${HEADER}: *)(?:\\.|(?!\2).)+`, "gi"),
  // Anywhere in a line, if a scheme follows: `sent authorization=Bearer abc`.
  /(\bauthorization[:=] *)(?:Bearer|Basic) [^\s"']+/gi,
];

/** A quoted header field within a text, as JSON or `util.inspect` prints it: `cookie: 'a=b'`. */
const HEADER_FIELD = new RegExp(String.raw`(\b(${HEADER})["']?: *(["']))((?:\\.|(?!\3).)+)`, "gi");
/** A printed object of headers within a text: `headers: { … }`. */
const HEADERS_OBJECT = /headers?\b[^{},\n]{0,40}\{(?:\{[^{}]*\}|[^}])*/gi;

/** In valid JSON, a string or, as the first group, a number. */
const STRING_OR_NUMBER = /"[^"\\]*(?:\\.[^"\\]*)*"|(-?\d[\d.e+-]*)/gi;

/**
 * Like `JSON.stringify`, with `***` in place of credentials. Each string is first cut to
 * `lengthMax`, which bounds the time of the search.
 */
export function maskedJson(value: unknown, lengthMax: number, inHeadersAtRoot = false): string {
  // For each visited object: whether it lies within a field whose name contains "header".
  const isInHeadersByObject = new Map<unknown, boolean>();
  return JSON.stringify(value, function (this: object, key: string, member: unknown) {
    const inHeaders = (isInHeadersByObject.get(this) ?? inHeadersAtRoot) || /header/i.test(key);
    const name = headerNameOf(this, key);
    // The name came from a pair such as `["Authorization", "abc"]`, and has HTTP's spelling.
    const isAuthorizationPair = name === "Authorization" && key !== name;
    const isHeader = inHeaders || isAuthorizationPair;
    const isMasked = (each: unknown) =>
      name !== undefined && typeof each === "string" && isSecret(name, each, isHeader);
    if (typeof member === "string") {
      if (isLoginOfUrl(this, key)) return member.replace(/:.+/s, `:${MASK}`);
      return member && isMasked(member) ? MASK : maskedText(member.slice(0, lengthMax), inHeaders);
    }
    if (typeof member !== "object" || member === null) return member;
    // Only a list with secrets is copied, because a copy would hide a cycle.
    const masked =
      Array.isArray(member) && member.some(isMasked)
        ? member.map((each) => (isMasked(each) ? MASK : each))
        : withMaskedKeys(member, lengthMax);
    isInHeadersByObject.set(masked, inHeaders);
    return masked;
  });
}

/**
 * Whether the value of a field that is named like a header is a credential. It is, unless the name
 * is ambiguous, the field is not known to be a header, and the value has no scheme like `Bearer`.
 */
function isSecret(name: string, value: string, isHeader: boolean): boolean {
  if (isHeader || !AMBIGUOUS_NAME.test(name)) return true;
  return AUTH_SCHEMES.some((scheme) => scheme.test(value));
}

/** A parsed URL and the options of a request have `auth: "user:password"` beside the host. */
function isLoginOfUrl(holder: object, key: string): boolean {
  return key === "auth" && ("host" in holder || "hostname" in holder);
}

/** A URL may be a key, as in a table of failures by server. */
function withMaskedKeys(value: object, lengthMax: number): object {
  if (Array.isArray(value)) return value;
  const mask = (key: string) => withoutUrlPasswords(key.slice(0, lengthMax));
  if (!Object.keys(value).some((key) => key.includes("://") && mask(key) !== key)) return value;
  return Object.fromEntries(Object.entries(value).map(([key, member]) => [mask(key), member]));
}

/**
 * Returns the name of the sensitive header whose value `holder[key]` is, if any. Headers come as an
 * object, as `{ name, value }`, or as a list of alternating names and values.
 */
function headerNameOf(holder: { name?: unknown; key?: unknown }, key: string): string | undefined {
  if (!Array.isArray(holder)) {
    return asHeaderName(key === "value" ? (holder.name ?? holder.key) : key);
  }
  const at = Number(key);
  const isSecondOfPair = holder.length % 2 === 0 && at % 2 === 1;
  return isSecondOfPair && !asHeaderName(holder[at]) ? asHeaderName(holder[at - 1]) : undefined;
}

function asHeaderName(name: unknown): string | undefined {
  return typeof name === "string" && HEADER_NAME.test(name) ? name : undefined;
}

/** JSON, such as the body of a response, is masked member by member, so that it stays valid. */
function maskedText(text: string, inHeaders: boolean): string {
  if (!isJsonObject(text)) return maskedPlainText(text, inHeaders);
  // Parsing would round a 64-bit id, so each number is replaced by its index meanwhile.
  const numbers: string[] = [];
  const parsed: unknown = JSON.parse(withNumbers(text, (number) => numbers.push(number) - 1));
  const masked = maskedJson(parsed, text.length, inHeaders);
  if (masked === JSON.stringify(parsed)) return text;
  return withNumbers(masked, (index) => numbers[Number(index)]);
}

function isJsonObject(text: string): boolean {
  return unlessThrows(() => /^\s*[[{]/.test(text) && Boolean(JSON.parse(text))) ?? false;
}

/** Replaces each number in a JSON text, leaving digits within strings alone. */
function withNumbers(json: string, replace: (number: string) => unknown): string {
  return json.replace(STRING_OR_NUMBER, (token, number?: string) =>
    number === undefined ? token : String(replace(number)),
  );
}

function maskedPlainText(text: string, inHeaders: boolean): string {
  let masked = withoutUrlPasswords(text);
  for (const pattern of HEADERS_IN_TEXT) masked = masked.replace(pattern, `$1${MASK}`);
  masked = masked.replace(HEADERS_OBJECT, (headers) => maskedFields(headers, true));
  return maskedFields(masked, inHeaders);
}

function maskedFields(text: string, inHeaders: boolean): string {
  return text.replace(HEADER_FIELD, (member, start: string, name: string, _quote, value: string) =>
    isSecret(name, value, inHeaders) ? start + MASK : member,
  );
}
