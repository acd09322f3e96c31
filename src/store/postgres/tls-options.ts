/**
 * Computes the `ssl` option that `pg` gets for each new connection. It merges three sources, of
 * which the later win: the user's own `ssl` setting, the URL parameters that `pg` understands, and
 * those of libpq and Prisma that it does not. Certificate files are read each time, so that renewed
 * ones take effect.
 */
import { readFileSync } from "node:fs";
// Bundlers rewrite `createRequire` if it is imported by name.
import nodeModule from "node:module";
import type { ConnectionOptions } from "node:tls";
import { packageRequire } from "../../base/package-folder.ts";
import { readPem } from "../../base/security/tls-files.ts";
import type { UrlParameters } from "./tls-parameters.ts";
import type { ClientSettings, PostgresLocation } from "./url.ts";

type Ssl = ClientSettings["ssl"];

/** Maps the URL parameter `ssl` to an `sslmode`. Any other value means `verify-full`. */
const MODE_OF_SSL: UrlParameters = { false: "disable", 0: "disable", "no-verify": "no-verify" };

/**
 * The `ssl` option of one new connection, with the files as they are now. `undefined` leaves the
 * choice to `PGSSLMODE` and `pg.defaults`.
 *
 * @throws what Node throws when a file cannot be read.
 */
export function tlsOptions({ settings, tls }: PostgresLocation): Ssl {
  const fromPgParameters = readByPg(tls);
  if (fromPgParameters === false) return false;
  const fromOtherParameters = readForOthers(tls);
  const needsTls = tls.channel_binding === "require" || tls.sslnegotiation === "direct";
  if (!fromPgParameters && !needsTls && Object.keys(fromOtherParameters).length === 0)
    return copyOfSsl(settings.ssl);
  const options: ConnectionOptions = Object.assign(
    {},
    copyOfSsl(settings.ssl),
    fromPgParameters,
    fromOtherParameters,
  );
  const mustVerify =
    tls.sslmode?.startsWith("verify-") ||
    tls.sslaccept === "strict" ||
    tls.sslrootcert === "system";
  if (mustVerify && options.rejectUnauthorized === false) options.rejectUnauthorized = true;
  if (tls.sslpassword) options.passphrase = tls.sslpassword;
  return options;
}

/** Copies an `ssl` option with its key, which `pg` makes non-enumerable in the user's object. */
export function copyOfSsl(ssl: Ssl): Ssl {
  return ssl && typeof ssl === "object" ? { ...ssl, ...(ssl.key && { key: ssl.key }) } : ssl;
}

/** For each TLS option of Node, the URL parameter that names its file. */
const PEM_PARAMETERS = { ca: "sslrootcert", cert: "sslcert", key: "sslkey" };

let urlParser: { parse(url: string): { ssl?: Ssl } } | undefined;

/**
 * The TLS options for the parameters that `pg` understands. What `sslmode` means depends on the
 * version of `pg`, so they are put into a dummy URL for the installed version's own parser.
 */
function readByPg(tls: UrlParameters): Ssl {
  const { ssl, sslcert, sslkey, sslrootcert, uselibpqcompat } = tls;
  const query = new URLSearchParams({
    sslmode: tls.sslmode ?? (ssl ? (MODE_OF_SSL[ssl] ?? "verify-full") : ""),
    ...(uselibpqcompat && { uselibpqcompat }),
    ...(sslkey && { sslkey }),
    // To Prisma, which has no sslkey, sslcert is the certificate of the authority.
    ...(sslcert && (sslkey ? { sslcert } : { sslrootcert: sslcert })),
    ...(sslrootcert && sslrootcert !== "system" && { sslrootcert }),
  });
  urlParser ??= nodeModule.createRequire(packageRequire().resolve("pg"))("pg-connection-string");
  const read = urlParser?.parse(`postgres://localhost/?${query}`).ssl;
  for (const [field, name] of Object.entries(PEM_PARAMETERS)) {
    const file = query.get(name);
    if (file && Object(read)[field]) Object(read)[field] = readPem(name, file);
  }
  return read;
}

/** The parameters of libpq and Prisma that `pg` does not know. Each of them turns TLS on. */
function readForOthers(tls: UrlParameters): ConnectionOptions {
  return {
    ...(tls.sslaccept && { rejectUnauthorized: tls.sslaccept === "strict" }),
    ...(tls.sslrootcert === "system" && { rejectUnauthorized: true }),
    ...(tls.sslidentity && { pfx: readFileSync(tls.sslidentity) }),
    ...(tls.sslcrl && { crl: readFileSync(tls.sslcrl) }),
    // Node's own minimum is TLS 1.2.
    ...(tls.ssl_min_protocol_version === "TLSv1.3" && { minVersion: "TLSv1.3" }),
  };
}
