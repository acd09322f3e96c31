import { shown } from "../../base/options.ts";

/** A PostgreSQL database, and the schema of the store in it. */
export interface PostgresLocation {
  readonly driver: "postgres";
  /** The URL for `pg`, without the parameters of etask. Contains the password. */
  readonly connection: string;
  /** The same for the connection that listens for changes, if it goes elsewhere. */
  readonly listener: string | undefined;
  readonly schema: string;
  /** Host, port and database, for messages. */
  readonly address: string;
}

/** The schema of a store whose URL names none. */
export const DEFAULT_SCHEMA = "etask";

const SCHEMA = /^[a-z_][a-z0-9_]{0,49}$/;
const PARTS = /^postgres(?:ql)?:\/\/([^@/?#]*@)?([^@/?#]*)(\/[^@?#]*)?(?:\?([^#]*))?$/;
const HOST = /^(\[[0-9A-Fa-f:.]+\]|[A-Za-z0-9._%-]+)(:\d{1,5})?$/;
const SSL_MODES = ["disable", "prefer", "require", "verify-ca", "verify-full", "no-verify"];
const OWN = ["schema", "listen"];
/** What `pg` understands. `pgbouncer` is a hint for Prisma, and changes nothing. */
const OF_PG = [
  ...["sslmode", "sslrootcert", "sslcert", "sslkey", "ssl", "uselibpqcompat", "channel_binding"],
  ...["host", "port", "user", "application_name", "options", "pgbouncer"],
];

/** Parses a `postgres:` or `postgresql:` URL. Returns text that says why if it is malformed. */
export function parsePostgresUrl(url: string): PostgresLocation | string {
  const [, user = "", host, path = "", query] = PARTS.exec(url) ?? [];
  // Nothing of such a URL is shown, because any part of it may belong to the password.
  if (host === undefined || !isEncoded(user) || query?.includes("@")) {
    return (
      "it must be postgres://USER:PASSWORD@HOST:PORT/DATABASE, with user and password " +
      "percent-encoded (%40 for @, %2F for /, %23 for #, and so on)"
    );
  }
  if (host !== "" && !isHost(host)) return "it must name one HOST:PORT, with a port up to 65535";
  const parameters = new URLSearchParams(query);
  const wrong = wrongIn(parameters);
  if (wrong !== undefined) return wrong;
  const schema = parameters.get("schema") ?? DEFAULT_SCHEMA;
  const listen = parameters.get("listen");
  if (listen !== null && !isHost(listen)) return `listen must be HOST:PORT; got ${shown(listen)}`;
  for (const name of OWN) parameters.delete(name);
  const at = (server: string) => `postgres://${user}${server}${path || "/"}?${parameters}`;
  const address = `${parameters.get("host") ?? (host || "localhost")}${path}`;
  const location = { driver: "postgres", connection: at(host), schema, address } as const;
  return wrongSchema(schema) ?? { ...location, listener: listen === null ? undefined : at(listen) };
}

/** Says why `schema` cannot hold a store, if so. */
export function wrongSchema(schema: string): string | undefined {
  if (schema === "public") {
    return (
      "etask needs a schema of its own, not public. Leave schema out to get " +
      `"${DEFAULT_SCHEMA}", or name another`
    );
  }
  if (SCHEMA.test(schema) && !schema.startsWith("pg_")) return undefined;
  return (
    "schema must be 1 to 50 lower-case letters, digits and _, and not start with a digit or " +
    `pg_; got ${shown(schema)}`
  );
}

/** A name as an identifier of SQL. */
export function quoted(name: string): string {
  return `"${name.replaceAll('"', '""')}"`;
}

/** The channel on which the revisions of a schema are announced. */
export function channelOf(schema: string): string {
  return `etask.${schema}`;
}

function wrongIn(parameters: URLSearchParams): string | undefined {
  for (const [name, value] of parameters) {
    if (name === "password") return "put the password before the @, or into PGPASSWORD";
    if (![...OWN, ...OF_PG].includes(name)) {
      return `it has an unknown parameter ${shown(name)}; known are ${[...OWN, ...OF_PG].join(", ")}`;
    }
    if (value === "") return `the parameter "${name}" is empty`;
    if (parameters.getAll(name).length > 1) return `the parameter "${name}" is given twice`;
  }
  const mode = parameters.get("sslmode");
  if (mode === null || SSL_MODES.includes(mode)) return undefined;
  return `sslmode must be one of ${SSL_MODES.join(", ")}; got ${shown(mode)}`;
}

function isHost(text: string): boolean {
  return HOST.test(text) && URL.canParse(`postgres://${text}`);
}

function isEncoded(text: string): boolean {
  try {
    decodeURIComponent(text);
    return true;
  } catch {
    return false;
  }
}
