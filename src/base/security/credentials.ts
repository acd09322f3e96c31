/**
 * Masks the credentials that libraries attach to their errors: the passwords of URLs, and headers
 * for authorization and cookies. Everything else stays, because handlers decide by it.
 */

const MASK = "***";

/** Without a hyphen only known prefixes count, because `card_authorization` is no header. */
const PREFIX = "(?:(?:http|proxy|set)_?|(?:[a-z]{1,20}-){0,3})";
const HEADER = `${PREFIX}(?:authorization|cookie|api-key|(?:auth|access|security|private)-token)`;
const HEADER_NAME = new RegExp(`^${HEADER}$`, "i");

/** Credentials within a text. The first group is what precedes the secret. */
const IN_TEXT: readonly RegExp[] = [
  // A line of a request, or an argument of curl or git.
  new RegExp(String.raw`((?:^[> \t]*|-H ?|header[ =])${HEADER}: *).+`, "gim"),
  // The same in quotes.
  new RegExp(String.raw`((["'])${HEADER}: *)(?:\\.|(?!\2).)+`, "gi"),
  // A member of JSON or of an inspected object.
  new RegExp(String.raw`(\b${HEADER}["']?: *(["']))(?:\\.|(?!\2).)+`, "gi"),
  /(\bauthorization[:=] *)(?:Bearer|Basic) [^\s"']+/gi,
  /([?&;](?:ssl)?password=)[^\s&"]+/gi,
];

/** `scheme://user:` and the rest of its line, up to the next URL. The URL may be invalid. */
const URL_WITH_COLON = /(\w{0,20}:\/\/[^\s:/?"[]*:)(?!\s)((?:(?!\w{0,20}:\/\/).)+)/g;

/** URLs whose colon precedes a path or an image's tag. */
const WITHOUT_PASSWORD = /^(?:file:|ssh:\/\/git@|[^@]*@sha256:)/;

/** Schemes whose paths often have an `@`. */
const WITH_PATHS = /^(?:https?|wss?|docker|oci):/i;

/**
 * Like `JSON.stringify`, with `***` in place of credentials. Each string is first cut to
 * `lengthMax`, which bounds the time of the search.
 */
export function maskedJson(value: unknown, lengthMax: number): string {
  return JSON.stringify(value, function (this: object, key: string, member: unknown) {
    if (typeof member === "string") {
      if (isLoginOfUrl(this, key)) return member.replace(/:.+/s, `:${MASK}`);
      return member && isHeaderValue(this, key) ? MASK : maskedText(member.slice(0, lengthMax));
    }
    if (!Array.isArray(member)) return withMaskedKeys(member, lengthMax);
    if (!isHeaderValue(this, key)) return member;
    return member.map((each) => (typeof each === "string" ? MASK : each));
  });
}

/** A parsed URL and the options of a request have `auth: "user:password"` beside the host. */
function isLoginOfUrl(holder: object, key: string): boolean {
  return key === "auth" && ("host" in holder || "hostname" in holder);
}

/** A URL may be a key, as in a table of failures by server. */
function withMaskedKeys(value: unknown, lengthMax: number): unknown {
  if (typeof value !== "object" || value === null) return value;
  const mask = (key: string) => maskedPlainText(key.slice(0, lengthMax));
  if (!Object.keys(value).some((key) => key.includes("://") && mask(key) !== key)) return value;
  return Object.fromEntries(Object.entries(value).map(([key, member]) => [mask(key), member]));
}

/** Headers come as an object, as `{ name, value }`, or as alternating names and values. */
function isHeaderValue(holder: { name?: unknown; key?: unknown }, key: string): boolean {
  if (!Array.isArray(holder)) {
    return isHeaderName(key === "value" ? (holder.name ?? holder.key) : key);
  }
  const at = Number(key);
  const isSecondOfPair = holder.length % 2 === 0 && at % 2 === 1;
  return isSecondOfPair && isHeaderName(holder[at - 1]) && !isHeaderName(holder[at]);
}

function isHeaderName(name: unknown): boolean {
  return typeof name === "string" && HEADER_NAME.test(name);
}

/** JSON, such as the body of a response, is masked member by member, so that it stays valid. */
function maskedText(text: string): string {
  const parsed = parsedJson(text);
  if (!parsed) return maskedPlainText(text);
  const masked = maskedJson(parsed, text.length);
  return masked === JSON.stringify(parsed) ? text : masked;
}

function parsedJson(text: string): object | undefined {
  try {
    return /^\s*[[{]/.test(text) ? JSON.parse(text) : undefined;
  } catch {
    return undefined;
  }
}

function maskedPlainText(text: string): string {
  let masked = text.replace(URL_WITH_COLON, (url, start: string, rest: string) => {
    const length = passwordLength(start, rest);
    return length > 0 ? start + MASK + rest.slice(length) : url;
  });
  for (const pattern of IN_TEXT) masked = masked.replace(pattern, `$1${MASK}`);
  return masked;
}

/**
 * The length of the password with which `rest` begins; 0 if it begins with a port or a path. URLs
 * get into errors because their passwords are not encoded, so these may have any character.
 */
function passwordLength(start: string, rest: string): number {
  if (WITHOUT_PASSWORD.test(start + rest)) return 0;
  const hasPath = WITH_PATHS.test(start);
  const port = hasPath ? /^\d+(?:[/?]|[^@]*[\s"])/ : /^\d+\b[^@]*(?:[\s"]|\?\w+=)/;
  if (port.test(rest)) return 0;
  const password = hasPath
    ? /^[^@]*(?:@[^\s"/?]*)?(?=@)/
    : /^[^@]*(?:@(?:(?!\?\w+=)[^\s"])*)?(?=@)/;
  return password.exec(rest)?.[0].length ?? 0;
}
