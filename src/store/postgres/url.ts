/**
 * Parses, validates and redacts the URL of a PostgreSQL store. It reads the URL as `pg` does, but
 * without loading `pg` or reading the files that the URL names.
 *
 * The functions named `wrong…` return the reason why a value is invalid, or `undefined` if it is
 * valid. Messages must never show a password, even one that was not percent-encoded.
 */
import type { ConnectionOptions } from "node:tls";
import { shown } from "../../base/values/options.ts";
import { shownValue, TLS_PARAMETERS, type UrlParameters, wrongTls } from "./tls-parameters.ts";

/** A PostgreSQL database, and the schema of the store in it. */
export interface PostgresLocation {
  readonly driver: "postgres";
  /** What every connection is made from; see `client-config.ts`. Contains the password. */
  readonly settings: ClientSettings;
  /** The URL's parameters for TLS. */
  readonly tls: UrlParameters;
  /** HOST:PORT for the connection that listens for changes, if it goes elsewhere. */
  readonly listener: string | undefined;
  readonly schema: string;
  /** Host, port and database, for messages. */
  readonly address: string;
  /** The most connections that the store holds. Its lease thread holds up to two more. */
  readonly connectionsMax: number;
  /** The longest wait for a new connection. */
  readonly connectTimeoutMs: number;
}

/** Who logs in where. `pg` passes this to a password function. */
export interface PostgresLogin {
  readonly host: string;
  readonly port: number;
  readonly user: string;
  readonly database: string;
}

/** The options of `pg` that etask passes on. `pg` takes missing ones from `PGHOST` and so on. */
export interface ClientSettings {
  /** A host name, an IP address, or the directory of a socket. */
  readonly host?: string | undefined;
  readonly port?: number | undefined;
  readonly database?: string | undefined;
  readonly user?: string | undefined;
  /** A function is called for each new connection, and every few seconds by each worker. */
  readonly password?: string | ((login: PostgresLogin) => string | Promise<string>) | undefined;
  /** Options of `tls.connect`, read again for each new connection. */
  readonly ssl?: boolean | ConnectionOptions | undefined;
  readonly sslnegotiation?: "postgres" | "direct" | undefined;
  readonly enableChannelBinding?: boolean | undefined;
  readonly scramMaxIterations?: number | undefined;
  readonly application_name?: string | undefined;
  /** Command-line options for the server. Timeouts among them are left out. */
  readonly options?: string | undefined;
}

/** The schema of a store whose URL names none. */
export const DEFAULT_SCHEMA = "etask";

/** Matches the URLs that name PostgreSQL. */
export const POSTGRES_SCHEME: RegExp = /^(postgres(ql)?(\+\w+)?|pg|socket):/i;

/** The range and the default of {@link PostgresLocation.connectionsMax}. */
export const CONNECTIONS = { min: 4, max: 100, default: 8 } as const;

const CONNECT_TIMEOUT_MS_DEFAULT = 30_000;
const CONNECT_TIMEOUT_MS_MAX = 600_000;
const SCHEMA = /^[a-z_][a-z0-9_]{0,49}$/;
const HOST = /^(\[[0-9A-Fa-f:.]+\]|[A-Za-z0-9._%-]+)(:\d{1,5})?$/;
/** Stands in for an empty host after a user, which `URL` does not allow. */
const NO_HOST = "no-host.invalid";
/** The parameters that a redacted URL keeps. Any other may hold a secret. */
const SHOWN_PARAMETERS = [
  "schema",
  "listen",
  "connections",
  "connect_timeout",
  "host",
  "port",
  "db",
  "user",
  "application_name",
  "options",
  ...TLS_PARAMETERS.filter((name) => name !== "sslpassword"),
];

/** Parses a URL that matches {@link POSTGRES_SCHEME}. Returns the reason if it is malformed. */
export function parsePostgresUrl(text: string): PostgresLocation | string {
  const url = readUrl(text);
  // Nothing of such a URL is shown, because any part of it may belong to the password.
  if (url === undefined) {
    return (
      "it must be postgres://USER:PASSWORD@HOST:PORT/DATABASE, with one HOST:PORT, and with user " +
      "and password percent-encoded (%2F for /, %3F for ?, %23 for #, and so on)"
    );
  }
  // As in `pg`, the last value of a parameter counts, and an empty one is none.
  const entries = Object.entries(Object.fromEntries(url.searchParams)).filter(([, value]) => value);
  const parameters: UrlParameters = Object.fromEntries(entries);
  const schema = schemaOf(parameters.schema);
  const wrong = wrongParameters(parameters) ?? wrongTls(parameters) ?? wrongSchema(schema);
  if (wrong !== undefined) return wrong;
  const settings = settingsOf(url, parameters);
  return {
    driver: "postgres",
    settings,
    tls: Object.fromEntries(entries.filter(([name]) => TLS_PARAMETERS.includes(name))),
    listener: parameters.listen,
    schema,
    address: addressOf(settings),
    connectionsMax: Number(parameters.connections ?? CONNECTIONS.default),
    connectTimeoutMs: connectTimeoutOf(Number(parameters.connect_timeout ?? 0) * 1_000),
  };
}

/** The URL without user, passwords and the parameters of other libraries. */
export function redactPostgresUrl(text: string): string {
  const url = readUrl(text);
  if (url === undefined || typeof parsePostgresUrl(text) === "string") return "postgres://…";
  const pairs = url.search.slice(1).split("&");
  const query = pairs.filter((pair) => SHOWN_PARAMETERS.includes(pair.replace(/=.*/, "")));
  const location = `${url.protocol}//${url.host.replace(NO_HOST, "")}${url.pathname}`;
  return query.length === 0 ? location : `${location}?${query.join("&")}`;
}

/** The schema of the store. `public` means the default, because Prisma writes it into every URL. */
export function schemaOf(name: string | undefined): string {
  return name === undefined || name === "public" ? DEFAULT_SCHEMA : name;
}

/** The time limit for connecting. Other clients take 0 for no limit; here it is the default. */
export function connectTimeoutOf(ms: number): number {
  return ms > 0 ? Math.min(Math.ceil(ms), CONNECT_TIMEOUT_MS_MAX) : CONNECT_TIMEOUT_MS_DEFAULT;
}

/** Host, port and database, for messages. */
export function addressOf(settings: ClientSettings): string {
  const host = settings.host || process.env.PGHOST || "localhost";
  const port = settings.port || process.env.PGPORT;
  const database = settings.database || process.env.PGDATABASE;
  const name = host.includes(":") && !host.startsWith("/") ? `[${host}]` : host;
  return `${name}${port ? `:${port}` : ""}${database ? `/${database}` : ""}`;
}

/** The host and port in a valid value of `listen`. */
export function listenAddress(listen: string): { host: string; port: number } {
  const url = new URL(`postgres://${listen}`);
  return { host: hostOf(url), port: Number(url.port || 5432) };
}

/** Says why `listen` is not an address, if so. */
export function wrongListen(listen: string | undefined): string | undefined {
  if (listen === undefined) return undefined;
  const isHost = HOST.test(listen) && isDecodable(listen) && URL.canParse(`postgres://${listen}`);
  if (isHost) return undefined;
  return `listen must be HOST:PORT; got ${shownValue(listen)}`;
}

/** Says why `schema` cannot hold a store, if so. */
export function wrongSchema(schema: string): string | undefined {
  if (SCHEMA.test(schema) && !schema.startsWith("pg_")) return undefined;
  return (
    "schema must be 1 to 50 lower-case ASCII letters, digits and _, and not start with a digit " +
    `or pg_; got ${shownValue(schema)}. If that is your application's schema, use schema=etask`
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

/** Parses the text as a `URL`; `undefined` if it is malformed, ambiguous or has several hosts. */
function readUrl(text: string): URL | undefined {
  // Like `pg`, take a space or a lone % as a sign that the URL was not encoded. `pg` then decodes
  // only escapes with two decimal digits: in "a b%20%2F", the %2F stays as it is written.
  const encode = (part: string) =>
    / |%(?![0-9a-f]{2})/i.test(part) ? part.replace(/%(?!\d\d)/g, "%25") : part;
  const encoded = text.trimEnd().replace(/^[^?]*/, encode);
  const valid = [encoded, encoded.replace("@/", `@${NO_HOST}/`)].find((each) => URL.canParse(each));
  if (valid === undefined) return undefined;
  const url = new URL(valid);
  if (/^[^/]/.test(url.pathname) || url.host.includes(",") || splitsPassword(url)) return undefined;
  return [url.username, url.password, url.host, url.pathname].every(isDecodable) ? url : undefined;
}

/**
 * Whether the password seems to contain an unencoded /, ? or #. In `postgres://me:12/34@host/db`,
 * `URL` takes `me:12` for the host and port, and the rest of the password for the path.
 */
function splitsPassword({ username, password, port, pathname, hash, searchParams }: URL): boolean {
  const hasPath = pathname !== "";
  // As in `postgres://db/a@b`, but not in `postgres://me:/34@host/db`, whose port is empty.
  const hasNoPassword = password === "" && port === "" && hasPath && !/@.*[:/]/.test(pathname);
  // As in `postgres://me:pw@db:5432/a@b`, where the real host has been found.
  const hasUserAndPort = username !== "" && port !== "";
  if (hasNoPassword || hasUserAndPort) return false;
  // An @ is normal in `/db?application_name=a@b` and `?user=a@b`, but not in `me:12?x=y@host`.
  const hasStrangeParameter = [...searchParams].some(([name, value]) => {
    const mayHaveAt = hasPath || name === "user" || name === "password";
    return name.includes("@") || (!mayHaveAt && value.includes("@"));
  });
  return pathname.includes("@") || hash.includes("@") || hasStrangeParameter;
}

function settingsOf(url: URL, parameters: UrlParameters): ClientSettings {
  const path = decodeURI(url.pathname);
  const isSocket = url.protocol === "socket:";
  const settings = {
    host: isSocket ? path : (parameters.host ?? hostOf(url)),
    port: Number(parameters.port ?? url.port),
    database: isSocket ? parameters.db : path.slice(1),
    user: parameters.user ?? decodeURIComponent(url.username),
    password: parameters.password ?? decodeURIComponent(url.password),
    application_name: parameters.application_name,
    options: parameters.options,
    sslnegotiation: parameters.sslnegotiation,
    enableChannelBinding: Boolean(parameters.enableChannelBinding),
  };
  return Object.fromEntries(Object.entries(settings).filter(([, value]) => value));
}

function hostOf({ hostname }: URL): string {
  return hostname === NO_HOST ? "" : decodeURIComponent(hostname.replace(/^\[|\]$/g, ""));
}

function wrongParameters(parameters: UrlParameters): string | undefined {
  // Ignoring these typos would open another store, or connect without TLS.
  for (const meant of ["schema", "sslmode"]) {
    const typo = Object.keys(parameters).find((name) => isTypo(name, meant));
    if (typo !== undefined) return `it has an unknown parameter ${shown(typo)}; write ${meant}`;
  }
  const ranges = { port: { min: 1, max: 65_535 }, connections: CONNECTIONS };
  for (const [name, { min, max }] of Object.entries(ranges)) {
    const value = Number(parameters[name] ?? min);
    if (Number.isInteger(value) && value >= min && value <= max) continue;
    return `${name} must be a whole number from ${min} to ${max}; got ${shownValue(parameters[name])}`;
  }
  if (Number.isNaN(Number(parameters.connect_timeout ?? 0))) {
    return `connect_timeout must be a number of seconds; got ${shownValue(parameters.connect_timeout)}`;
  }
  return wrongListen(parameters.listen);
}

/** Whether two different words are the same but for case and one letter of each. */
function isTypo(name: string, meant: string): boolean {
  if (name === meant || name.length > meant.length + 1) return false;
  const variants = (word: string) => [
    word,
    ...Array.from(word, (_, at) => word.slice(0, at) + word.slice(at + 1)),
  ];
  return variants(name.toLowerCase()).some((variant) => variants(meant).includes(variant));
}

function isDecodable(text: string): boolean {
  try {
    decodeURIComponent(text);
    return true;
  } catch {
    return false;
  }
}

/** Whether logging in calls a function of the user, which may need the caller's async context. */
export function hasPasswordFunction({ settings }: PostgresLocation): boolean {
  return typeof settings.password === "function";
}
