/**
 * Builds the options of the `pg` client for each connection that the PostgreSQL driver opens. The
 * input is a `PostgresLocation`, the parsed form of a store URL or of `postgresStore(…)`.
 */
import type { ConnectionOptions } from "node:tls";
import type { ClientConfig } from "pg";
import { messageOf } from "../../base/errors.ts";
import { processWide } from "../../base/process/process-wide.ts";
import { boundConnection } from "./channel-binding.ts";
import { tlsOptions } from "./tls-options.ts";
import {
  type ClientSettings,
  listenAddress,
  type PostgresLocation,
  type PostgresLogin,
} from "./url.ts";

/** How the message of an error of the user's password function starts. */
export const PASSWORD_FAILED = "the password function failed";

/** A timeout among the server's command-line options, where a backslash escapes a space. */
const TIMEOUT_OPTION = /(?<=^|[^\\]\s|^\s)(-c\s*|--)[a-z_-]+[_-]timeout=(\\.|\S)*/gi;
const ACCEPTED_MAX = 16;
/**
 * For each location, the fingerprints of the last certificates that the user's
 * `checkServerIdentity` has accepted. They go to the thread that renews a worker's lease, which
 * cannot receive functions. `processWide` shares the map between copies of this package.
 */
const ACCEPTED = processWide("certificates", () => new WeakMap<PostgresLocation, string[]>());

/**
 * The configuration of one new connection, with the current credentials. It has none of the
 * application's timeouts: they would cut off etask's statements, and PgBouncer refuses them.
 *
 * @throws what Node throws when a TLS file cannot be read.
 */
export function clientConfig(
  location: PostgresLocation,
  purpose: "statements" | "listening",
): ClientConfig {
  const { settings, listener, tls } = location;
  const ssl = tlsOptions(location);
  if (typeof ssl === "object") recordAccepted(location, ssl);
  const options = settings.options || process.env.PGOPTIONS;
  const binding = tls.channel_binding ?? (settings.enableChannelBinding ? "prefer" : "disable");
  const config = {
    ...settings,
    ...(purpose === "listening" && listener !== undefined && listenAddress(listener)),
    password: checkedPassword(settings.password),
    ssl,
    enableChannelBinding: binding !== "disable",
    // If no option is left, `pg` would fall back to `PGOPTIONS` with its timeouts. A single space
    // prevents that.
    options: options?.replace(TIMEOUT_OPTION, "").trim() || (process.env.PGOPTIONS && " "),
  } as ClientConfig;
  // `require` is enforced only if the standard verification of the certificate is off or replaced.
  // A verified certificate already proves what channel binding would, and connection poolers do not
  // support channel binding.
  const isUnverified =
    typeof ssl === "object" && (ssl.rejectUnauthorized === false || ssl.checkServerIdentity);
  const mustBind = binding === "require" && isUnverified;
  return mustBind ? Object.assign(config, { connection: boundConnection(config) }) : config;
}

/** The fingerprints of the latest certificates that `ssl.checkServerIdentity` has accepted. */
export function acceptedCertificates(location: PostgresLocation): readonly string[] {
  return ACCEPTED.get(location) ?? [];
}

/** Wraps `ssl.checkServerIdentity`, if there is one, to record which certificates it accepts. */
function recordAccepted(location: PostgresLocation, ssl: ConnectionOptions): void {
  const check = ssl.checkServerIdentity;
  if (!check) return;
  ssl.checkServerIdentity = (host, certificate) => {
    const refusal = check(host, certificate);
    const { fingerprint256 } = certificate;
    const others = acceptedCertificates(location).filter((each) => each !== fingerprint256);
    ACCEPTED.set(location, refusal ? others : [...others, fingerprint256].slice(-ACCEPTED_MAX));
    return refusal;
  };
}

/**
 * Wraps a password function so that its errors start with {@link PASSWORD_FAILED}. They would
 * otherwise be mistaken for errors of the server.
 */
function checkedPassword(password: ClientSettings["password"]): ClientSettings["password"] {
  if (typeof password !== "function") return password;
  return async (login: PostgresLogin) => {
    try {
      const result: unknown = await password(login);
      if (typeof result === "string") return result;
      throw new TypeError(`it must return a string; got a value of type ${typeof result}`);
    } catch (cause) {
      throw new Error(`${PASSWORD_FAILED}: ${messageOf(cause)}`, { cause });
    }
  };
}
