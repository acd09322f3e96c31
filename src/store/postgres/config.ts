/**
 * Implements `postgresStore(config)`, with which users describe a PostgreSQL store by the options
 * of a `pg` client instead of a URL. It validates the options, and turns them into the same
 * `PostgresLocation` that parsing a URL gives.
 */

import { InvalidOptionsError } from "../../base/errors.ts";
import type { Optional } from "../../base/values/options.ts";
import { requireInteger, requireKnownKeys } from "../../base/values/options.ts";
import type { StoreConfig } from "../store-url.ts";
import {
  addressOf,
  type ClientSettings,
  CONNECTIONS,
  connectTimeoutOf,
  POSTGRES_SCHEME,
  type PostgresLocation,
  parsePostgresUrl,
  redactPostgresUrl,
  schemaOf,
  wrongListen,
  wrongSchema,
} from "./url.ts";

/**
 * Options of `pg` that are accepted but ignored, so that users can pass the configuration of their
 * own pool unchanged.
 */
const NOT_APPLIED = [
  "max",
  "min",
  "poolSize",
  "idleTimeoutMillis",
  "maxUses",
  "maxLifetimeSeconds",
  "allowExitOnIdle",
  "log",
  "Client",
  "Promise",
  "onConnect",
  "verify",
  "statement_timeout",
  "query_timeout",
  "lock_timeout",
  "idle_in_transaction_session_timeout",
  "types",
  "binary",
  "pipeline",
  "client_encoding",
  "keepAlive",
  "keepAliveInitialDelayMillis",
  "fallback_application_name",
] as const;

/**
 * The configuration of a `pg` client or pool, and etask's own options. Options for the
 * application's pool and statements, such as `max` and `statement_timeout`, do not apply to etask.
 */
export interface PostgresConfig
  extends ClientSettings,
    Optional<Record<(typeof NOT_APPLIED)[number], unknown>> {
  /** A store URL. As in `pg`, it replaces `host`, `port`, `database` and `user`. */
  readonly connectionString?: string | undefined;
  /** The longest wait for a new connection. Default 30 s, at most 10 minutes. */
  readonly connectionTimeoutMillis?: number | undefined;
  /** The schema of the store. Default `etask`, which `public` also stands for. */
  readonly schema?: string | undefined;
  /** `HOST:PORT` of the server itself, for notifications if the other address is a pooler. */
  readonly listen?: string | undefined;
  /**
   * The most connections that the store holds: 4 to 100, default 8. A process that runs workers
   * holds up to 2 more.
   */
  readonly connectionsMax?: number | undefined;
}

/** The allowed results of `typeof` for each option. A `connectionString` replaces these four. */
const ADDRESS_TYPES = {
  host: ["string"],
  port: ["number", "string"],
  database: ["string"],
  user: ["string"],
};
const SETTING_TYPES = {
  password: ["string", "function"],
  ssl: ["boolean", "object"],
  sslnegotiation: ["string"],
  enableChannelBinding: ["boolean"],
  scramMaxIterations: ["number"],
  application_name: ["string"],
  options: ["string"],
};
const TYPES = {
  connectionString: ["string"],
  ...ADDRESS_TYPES,
  ...SETTING_TYPES,
  connectionTimeoutMillis: ["number"],
  schema: ["string"],
  listen: ["string"],
  connectionsMax: ["number"],
};

/**
 * Describes a store on PostgreSQL, for use in place of a store URL. Opens nothing.
 *
 * @throws InvalidOptionsError (`INVALID_OPTIONS`) naming the option, and never a password.
 */
export function postgresStore(config: PostgresConfig = {}): StoreConfig {
  checkConfig(config);
  const base = parsePostgresUrl(config.connectionString || "postgres://");
  if (typeof base === "string") throw invalid(`connectionString is malformed: ${base}`);
  const names = Object.keys({ ...(!config.connectionString && ADDRESS_TYPES), ...SETTING_TYPES });
  const entries = names.map((name) => [name, Reflect.get(config, name) ?? undefined]);
  const settings: ClientSettings = { ...Object.fromEntries(entries), ...base.settings };
  const location: PostgresLocation = {
    ...base,
    settings,
    address: addressOf(settings),
    schema: schemaOf(config.schema ?? base.schema),
    listener: config.listen ?? base.listener,
    connectionsMax: config.connectionsMax ?? base.connectionsMax,
    connectTimeoutMs: connectTimeoutOf(config.connectionTimeoutMillis ?? base.connectTimeoutMs),
  };
  requireInteger("connectionsMax", location.connectionsMax, CONNECTIONS.min, CONNECTIONS.max);
  const wrong = wrongSchema(location.schema) ?? wrongListen(location.listener);
  if (wrong !== undefined) throw invalid(wrong);
  // Not enumerable, so that logging the options of an app shows no password.
  return Object.defineProperty({ url: urlOf(location), location }, "location", {
    enumerable: false,
  });
}

function checkConfig(config: PostgresConfig): void {
  if (typeof config === "string") throw invalid("pass a URL as { connectionString: url }");
  if (Object(config).stream) {
    throw invalid(
      "stream cannot be passed to the thread that renews a worker's lease. Connect through a " +
        "local proxy, and set host and port",
    );
  }
  requireKnownKeys("postgresStore", config, [...Object.keys(TYPES), ...NOT_APPLIED]);
  for (const [name, types] of Object.entries(TYPES)) {
    const value: unknown = Reflect.get(config, name) ?? undefined;
    if (value === undefined || types.includes(typeof value)) continue;
    throw invalid(`${name} must be of type ${types.join(" or ")}; got ${typeof value}`);
  }
  const { connectionString, port, connectionTimeoutMillis, ssl } = config;
  if (connectionString && !POSTGRES_SCHEME.test(connectionString)) {
    throw invalid("connectionString must start with postgres://");
  }
  if (port) requireInteger("port", Number(port) || port, 1, 65_535);
  requireInteger("connectionTimeoutMillis", connectionTimeoutMillis ?? 0, 0, 2 ** 31 - 1);
  for (const [name, value] of Object.entries(ssl ?? {})) {
    // A worker renews its lease in another thread, to which neither a function nor a secure context
    // can be sent. Only `checkServerIdentity` is supported nevertheless.
    const isThreadBound = name === "secureContext" ? value : typeof value === "function";
    if (!isThreadBound || name === "checkServerIdentity") continue;
    throw invalid(
      `ssl.${name} cannot be passed to the thread that renews a worker's lease. Use ssl.ca, ` +
        "ssl.cert and ssl.key",
    );
  }
}

/**
 * The URL that names the store. It contains no password. If somebody opens it, the connection's TLS
 * settings are at least as strict as the configuration's.
 */
function urlOf({ settings, schema, tls }: PostgresLocation): string {
  const host = encodeURIComponent(settings.host || process.env.PGHOST || "localhost");
  const database = encodeURI(settings.database ?? "").replace(/[?#@]/g, encodeURIComponent);
  const query = new URLSearchParams({
    schema,
    ...(settings.user && { user: settings.user }),
    ...(settings.ssl && { sslmode: "verify-full" }),
    ...tls,
  });
  return redactPostgresUrl(`postgres://${addressOf({ ...settings, host, database })}?${query}`);
}

function invalid(why: string): InvalidOptionsError {
  return new InvalidOptionsError(`postgresStore: ${why}.`);
}
