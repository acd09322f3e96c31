/**
 * Finds the passwords of URLs in a text. URLs often get into errors because their passwords are not
 * encoded, so a URL may be invalid, and its password may have any character.
 */

/** What stands in place of a credential. */
export const MASK = "***";

/** `scheme://user:` and the rest of its line, up to the next URL. */
const URL_WITH_COLON = /([\w+]{0,24}:\/\/[^\s:/?"[]*:)(?!\s)((?:(?![\w+]{0,24}:\/\/).)+)/g;

/** A quote that ends the value is not part of it, even if it is escaped. */
const PARAMETER = /([?&;](?:ssl)?password=)[^\s&"]*[^\s&"'\\]/gi;

/** URLs whose colon precedes a path or an image's tag, or is part of an IPv6 address. */
const WITHOUT_PASSWORD: readonly RegExp[] = [
  /^(?:\w+\+)?(?:file:|ssh:\/\/git@|sftp:\/\/[^@:]+@[^:]+:\/)/,
  /^https?:\/\/(?:unix:\/|::)/,
  /^[^@]*@sha256:/,
];

/** A path, string or XML element that ends before the next `@`, which is thus not in the URL. */
const ENDED_URL = /^[^\s@/]*\/[^\s@]*\s|^[^@]*(?:["'][}\]]*, ?["'{]|<\/\w+>)/;

/** Further words and then an email address, which unlike a host has neither a port nor a path. */
const BEFORE_EMAIL = /^(?:[^\s@]+\s+){2,}[^\s@]+@[\w.-]+\.[a-z]+(?![\w/?@-]|[.:,]\w)/i;

/** Schemes whose path is at most a name, so a `/` before an `@` is likely part of the password. */
const CONNECTION = new RegExp(
  "^(?:postgres|cockroach|redshift|mysql|maria|mssql|sqlserver|oracle|db2|clickhouse|snowflake|" +
    "mongo|cassandra|couchbase|neo4j|bolt|redis|valkey|memcache|etcd|amqp|nats|kafka|smtp|ldap)",
  "i",
);

/** For the text after the colon: whether it begins with a port, and otherwise its password. */
const IN_CONNECTION = {
  port: /^\d{1,5}\b[^@]*(?:[\s"]|[?;]\w+=)/,
  password: /^[^@]*(?:@(?:(?!\?\w+=|:\d{1,5}\/)[^\s"])*)?(?=@)/,
};
const IN_OTHER_URL = {
  port: /^(?:\d{1,5}|undefined|null|NaN)(?:[/?]|#\/|\b[^@]*[\s"])/,
  password: /^[^@]*(?:@[^\s"/?]*)?(?=@)/,
};

/** Masks the passwords and the `password` parameters of all URLs, in linear time. */
export function withoutUrlPasswords(text: string): string {
  const masked = text.replace(URL_WITH_COLON, (url, start: string, rest: string) => {
    const length = passwordLength(start, rest);
    return length > 0 ? start + MASK + rest.slice(length) : url;
  });
  return masked.replace(PARAMETER, `$1${MASK}`);
}

/** The length of the password with which `rest` begins; 0 if it begins with a port or a path. */
function passwordLength(start: string, rest: string): number {
  if (WITHOUT_PASSWORD.some((pattern) => pattern.test(start + rest))) return 0;
  if (ENDED_URL.test(rest) || BEFORE_EMAIL.test(rest)) return 0;
  const isAfterHost = start.includes("@") && /^\d{1,5}\//.test(rest);
  const { port, password } = CONNECTION.test(start) ? IN_CONNECTION : IN_OTHER_URL;
  if (isAfterHost || port.test(rest)) return 0;
  return password.exec(rest)?.[0].length ?? 0;
}
