/** The TLS parameters of `pg`, libpq and Prisma. One that asks for protection is never ignored. */
import { shown } from "../../base/values/options.ts";

/** The parameters of a URL, without empty ones. */
export type UrlParameters = Readonly<Record<string, string>>;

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

const ABOUT_SECURITY = /^(ssl|tls)|(ssl|tls)$|^(gssencmode|require_auth|requirepeer)$/i;
const HARMLESS = ["sslsni", "sslcompression", "ssl_max_protocol_version", "sslkeylogfile"];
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

/** A wrong value for a message, cut off where it runs on into what may be a password. */
export function shownValue(value = ""): string {
  return shown(value.replace(/(=|:(?=.*@)).*/s, "$1…"));
}
