/**
 * Validates the TLS parameters of a PostgreSQL URL, which may have been written for `pg`, libpq or
 * Prisma. If a parameter asks for protection that etask cannot apply, the URL is refused, because
 * ignoring the parameter would silently weaken the connection.
 */
import { shown } from "../../base/values/options.ts";

/** The parameters of a URL, without empty ones. */
export type UrlParameters = Readonly<Record<string, string>>;

/** The allowed values of the parameters that have a fixed set. */
const CHOICES: Readonly<Record<string, readonly string[]>> = {
  sslmode: ["disable", "allow", "prefer", "require", "verify-ca", "verify-full", "no-verify"],
  ssl: ["true", "1", "false", "0", "require", "verify-full", "no-verify"],
  sslnegotiation: ["postgres", "direct"],
  sslaccept: ["strict", "accept_invalid_certs"],
  channel_binding: ["disable", "prefer", "require"],
  ssl_min_protocol_version: ["TLSv1", "TLSv1.1", "TLSv1.2", "TLSv1.3"],
};

/** The parameters that etask applies. */
export const TLS_PARAMETERS: readonly string[] = [
  ...Object.keys(CHOICES),
  "sslrootcert",
  "sslcert",
  "sslkey",
  "sslidentity",
  "sslpassword",
  "sslcrl",
  "uselibpqcompat",
];

/** Matches the names of parameters that seem to concern security. */
const ABOUT_SECURITY = /^(ssl|tls)|(ssl|tls)$|^(gssencmode|require_auth|requirepeer)$/i;
/** Parameters with such names that are safe to ignore. */
const HARMLESS = ["sslsni", "sslcompression", "ssl_max_protocol_version", "sslkeylogfile"];
/** Values that require no protection, so their parameter is safe to ignore. */
const DEMANDS_NOTHING = ["0", "false", "disable", "allow", "prefer"];

/** Says why the parameters cannot be applied, if so. */
export function wrongTls(parameters: UrlParameters): string | undefined {
  for (const [name, choices] of Object.entries(CHOICES)) {
    const value = parameters[name];
    if (value === undefined || choices.includes(value)) continue;
    return `${name} must be one of ${choices.join(", ")}; got ${shownValue(value)}`;
  }
  for (const [name, value] of Object.entries(parameters)) {
    if (TLS_PARAMETERS.includes(name) || HARMLESS.includes(name)) continue;
    if (!ABOUT_SECURITY.test(name) || DEMANDS_NOTHING.includes(value)) continue;
    return (
      `pg cannot apply the parameter ${shown(name)}, and ignoring it could make the connection ` +
      "less secure; remove it, and use sslmode=verify-full"
    );
  }
  return undefined;
}

/**
 * Formats an invalid value for an error message. It is cut after a `=`, or a `:` before an `@`,
 * because a mistyped URL can make a password part of the value.
 */
export function shownValue(value = ""): string {
  return shown(value.replace(/(=|:(?=.*@)).*/s, "$1…"));
}
