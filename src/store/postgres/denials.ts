import { NOT_BOUND } from "./channel-binding.ts";
import { PASSWORD_FAILED } from "./client-config.ts";

/**
 * Patterns for "CODE message", and their advice; the first match counts. Messages are needed
 * because PgBouncer gives all of its refusals one code, and `pg` gives its own none.
 */
const DENIALS: readonly (readonly [RegExp, string])[] = [
  [
    /^\w*(SELF_SIGNED_CERT|UNABLE_TO_(VERIFY|GET_ISSUER)|CERT_SIGNATURE)/,
    "Give the certificate of the server's authority as sslrootcert=FILE (in postgresStore: " +
      "ssl.ca). To encrypt without verifying the server, use sslmode=no-verify.",
  ],
  [/^ERR_TLS_CERT_ALTNAME/, "Connect to a host name that the certificate lists."],
  [/^CERT_(HAS_EXPIRED|NOT_YET)/, "Renew the server's certificate, or correct this host's clock."],
  [/^(ENOENT|EACCES|EISDIR) .*, (open|read)/, "Give the absolute path of a readable TLS file."],
  [/mac verify failure|bad decrypt/i, "Give the passphrase of the client's key as sslpassword."],
  [/verify-ca requires/, "Add sslrootcert=FILE."],
  [
    /valid client certificate|certificate authentication|^ERR_SSL\S*ALERT\S*(CERT|_CA)/,
    "Give a client certificate that the server accepts, as sslcert=FILE and sslkey=FILE.",
  ],
  [/^(\w*CERT|ERR_(TLS|SSL|OSSL)|UNABLE_TO_|CRL_)/, "Check the TLS settings and certificates."],
  [/not support SSL/, "Turn on TLS on the server, or use sslmode=disable on a trusted network."],
  [/SSL (connection is )?required|connection is insecure/i, "Add sslmode=verify-full."],
  [
    /pg_hba.*(no encryption|SSL off)/,
    "If the server requires TLS, add sslmode=verify-full. Otherwise allow this host in pg_hba.conf.",
  ],
  [/pg_hba/, "Allow this host, user and database in pg_hba.conf."],
  [
    new RegExp(NOT_BOUND),
    "channel_binding=require needs SCRAM, a current pg and no PgBouncer, or sslmode=verify-full.",
  ],
  [/no password/i, "Give the password of the user, or set PGPASSWORD."],
  [/^28P01|authentication failed/i, "Check the user and the password."],
  [/^28|no such user/i, "Check that the user exists and may log in."],
];

/** What to do about an error, if it means that the login or TLS was refused. */
export function adviceForDenial(code: string, message: string): string | undefined {
  // Whatever a token service says is not about the database, and the next call may succeed.
  if (message.startsWith(PASSWORD_FAILED)) return undefined;
  return DENIALS.find(([pattern]) => pattern.test(`${code} ${message}`))?.[1];
}
