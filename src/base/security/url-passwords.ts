/**
 * Masks the passwords of URLs in a text such as an error message: `postgres://bob:secret@db/app`
 * becomes `postgres://bob:***@db/app`.
 *
 * A URL parser does not help: URLs often get into errors because their passwords are not encoded,
 * so the password may contain any character, even `@` or `/`. Instead, each `scheme://something:`
 * is found, and heuristics decide whether a password follows the colon, or something harmless such
 * as a port.
 */

/** What stands in place of a credential. */
export const MASK = "***";

/** `scheme://user:` and the rest of its line, up to the next URL. */
const URL_WITH_COLON = /([\w+]{0,24}:\/\/[^\s:/?"[]*:)(?!\s)((?:(?![\w+]{0,24}:\/\/).)+)/g;

/** Matches `?password=…`. A quote after the value, even an escaped one, is left out. */
const PASSWORD_PARAMETER = /([?&;](?:ssl)?password=)[^\s&"]*[^\s&"'\\]/gi;

/** URLs whose colon precedes a path or an image's tag, or is part of an IPv6 address. */
const WITHOUT_PASSWORD: readonly RegExp[] = [
  /^(?:\w+\+)?(?:file:|ssh:\/\/git@|sftp:\/\/[^@:]+@[^:]+:\/)/,
  /^https?:\/\/(?:unix:\/|::)/,
  /^[^@]*@sha256:/,
];

/**
 * Matches if the URL ends before the next `@`, which then belongs to other text: at a space after a
 * path, at the end of a quoted string, or at a closing XML tag. It matches `80/path by bob@host`,
 * but not `pa/ss@host`.
 */
const ENDS_BEFORE_AT_SIGN = /^[^\s@/]*\/[^\s@]*\s|^[^@]*(?:["'][}\]]*, ?["'{]|<\/\w+>)/;

/**
 * Matches if the next `@` is that of an email address some words later. Unlike a host, an email
 * address is followed by neither a port nor a path. It matches `80 failed, ask bob@example.com`,
 * but not `a b c@example.com/db`.
 */
const BEFORE_EMAIL = /^(?:[^\s@]+\s+){2,}[^\s@]+@[\w.-]+\.[a-z]+(?![\w/?@-]|[.:,]\w)/i;

/**
 * Schemes of databases and brokers. Their path is at most a name, so a `/` before an `@` is
 * probably part of the password.
 */
const CONNECTION_SCHEME = new RegExp(
  "^(?:postgres|cockroach|redshift|mysql|maria|mssql|sqlserver|oracle|db2|clickhouse|snowflake|" +
    "mongo|cassandra|couchbase|neo4j|bolt|redis|valkey|memcache|etcd|amqp|nats|kafka|smtp|ldap)",
  "i",
);

/** What may follow the colon in such a URL. If `port` matches, there is no password. */
const IN_CONNECTION = {
  // Matches `5432/app?user=a@b`, but not `123/abc@host`, where `123/abc` is a password.
  port: /^\d{1,5}\b[^@]*(?:[\s"]|[?;]\w+=)/,
  // Up to the last `@` before a query or a port: `p@s/s` in `p@s/s@host:5432/app?user=a@b`.
  password: /^[^@]*(?:@(?:(?!\?\w+=|:\d{1,5}\/)[^\s"])*)?(?=@)/,
};
/** The same for all other schemes, where a path may contain an `@`. */
const IN_OTHER_URL = {
  // Matches `8080/@scope/name`, but not `1234@host`. A template prints a missing port as a word.
  port: /^(?:\d{1,5}|undefined|null|NaN)(?:[/?]|#\/|\b[^@]*[\s"])/,
  // Up to the last `@` before the path: `p@ss` in `p@ss@host/@scope`.
  password: /^[^@]*(?:@[^\s"/?]*)?(?=@)/,
};

/** Masks the passwords and the `password` parameters of all URLs, in linear time. */
export function withoutUrlPasswords(text: string): string {
  const masked = text.replace(URL_WITH_COLON, (url, start: string, rest: string) => {
    const length = passwordLength(start, rest);
    return length > 0 ? start + MASK + rest.slice(length) : url;
  });
  return masked.replace(PASSWORD_PARAMETER, `$1${MASK}`);
}

/**
 * Returns the length of the password at the start of `rest`, or 0 if there is none. `start` is the
 * URL up to and including the colon, and `rest` is what follows.
 */
function passwordLength(start: string, rest: string): number {
  if (WITHOUT_PASSWORD.some((pattern) => pattern.test(start + rest))) return 0;
  if (ENDS_BEFORE_AT_SIGN.test(rest) || BEFORE_EMAIL.test(rest)) return 0;
  // As in `https://bob@host:8080/a@b`, where the colon follows the host and not the user.
  const isPortAfterUser = start.includes("@") && /^\d{1,5}\//.test(rest);
  const { port, password } = CONNECTION_SCHEME.test(start) ? IN_CONNECTION : IN_OTHER_URL;
  if (isPortAfterUser || port.test(rest)) return 0;
  return password.exec(rest)?.[0].length ?? 0;
}
