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
    // Only a blank value keeps `pg` from falling back to the variable.
    options: options?.replace(TIMEOUT_OPTION, "").trim() || (process.env.PGOPTIONS && " "),
  } as ClientConfig;
  // A verified certificate already proves what channel binding would, and poolers lack the latter.
  const isUnverified =
    typeof ssl === "object" && (ssl.rejectUnauthorized === false || ssl.checkServerIdentity);
  const mustBind = binding === "require" && isUnverified;
  return mustBind ? Object.assign(config, { connection: boundConnection(config) }) : config;
}

/** The fingerprints of the latest certificates that `ssl.checkServerIdentity` has accepted. */
export function acceptedCertificates(location: PostgresLocation): readonly string[] {
  return ACCEPTED.get(location) ?? [];
}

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

/** Marks the errors of a password function, which would otherwise pass for the server's. */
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
