import { inspect } from "node:util";
import pg from "pg";
import { expect, test } from "vitest";
import { parseStoreUrl, redactStoreUrl } from "../store-url.ts";
import { clientConfig } from "./client-config.ts";
import { postgresStore } from "./config.ts";
import { postgresError } from "./failure.ts";
import type { PostgresLocation } from "./url.ts";

const locationOf = (url: string) => parseStoreUrl(url) as PostgresLocation;
const configOf = (query: string) =>
  clientConfig(locationOf(`postgres://db/shop?${query}`), "statements");

function loginOf(config: pg.ClientConfig) {
  const { host, port, database, user, password, ssl } = new pg.Client(config);
  return { host, port, database, user, password, ssl };
}

test.each([
  "postgresql://u:secret%40@db:6432/shop?schema=public&pgbouncer=true&connection_limit=1",
  "postgres://u.ref:secret@db:6543/postgres?sslmode=verify-full&supa=base-pooler.x",
  "postgres://me@host:secret@x@db/shop",
  "postgres://u:secret%@db/shop",
  "postgres://u:a secret%2F%40@db/my shop",
  "postgres://db:5432/shop?user=me@host&password=a@secret",
  "postgres://db/shop?pass%77ord=secret&sslpassword=secret&api_key=secret",
  "postgres://u:secret@db:5432/shop#fragment",
  "postgres://u:secret@/shop?host=/run/postgresql&port=5433",
  "postgres://u:secret@%2Frun%2Fpostgresql/shop",
  "postgres://u:secret@[::1]:5433/shop?sslmode=&port=1&port=2",
  "POSTGRES://u:secret@db?ssl=no-verify",
  "postgresql+asyncpg://u:secret@db/shop?uselibpqcompat=true&sslmode=require",
  "socket://u:secret@/run/postgresql?db=shop",
  "postgres://",
])("%s means what it means to pg, and its password is never shown", (url) => {
  const location = locationOf(url);
  expect(loginOf(clientConfig(location, "statements"))).toEqual(loginOf({ connectionString: url }));
  const config = postgresStore({ connectionString: url });
  expect(inspect([redactStoreUrl(url), location.address, config])).not.toContain("secret");
  expect(locationOf(redactStoreUrl(url)).address).toBe(location.address);
  expect(locationOf(config.url).schema).toBe("etask");
});

test.each([
  ["postgres://u:1/secret@db/shop", "percent-encoded"],
  ["postgres://u:/secret@db/shop", "percent-encoded"],
  ["postgres://u:a@secret/b@db/shop", "percent-encoded"],
  ["postgres://u:1?secret@db/shop", "percent-encoded"],
  ["postgres://u:1?host=secret@db/shop", "percent-encoded"],
  ["postgres://u:secret#@db/shop", "percent-encoded"],
  ["postgres:shop", "postgres://USER:PASSWORD@HOST:PORT/DATABASE"],
  ["postgres://u:secret@a,b/shop", "one HOST:PORT"],
  ["postgres://u:secret@db:70000/shop", "one HOST:PORT"],
  ["postgres://u:secret@db/shop?shema=a", 'unknown parameter "shema"'],
  ["postgres://db/shop?ssl-mode=require", "write sslmode"],
  ["postgres://db/shop?schema=a'b", "schema must be"],
  ["postgres://db/shop?listen=a/b", "listen must be HOST:PORT"],
  ["postgres://db/shop?listen=postgres://u:secret@db", "listen must be HOST:PORT"],
  ["postgres://db/shop?sslmode=ful&password=a@secret", "sslmode must be"],
  ["postgres://db/shop?sslmode=require?password=secret", "sslmode must be"],
  ["postgres://db/shop?schema=a?password=secret", "schema must be"],
  ["postgres://db/shop?connections=2", "connections must be a whole number from 4 to 100"],
  ["postgres://db/shop?connect_timeout=5s", "number of seconds"],
  ["postgres://db/shop?sslcrldir=/crl", "less secure"],
  ["postgres://db/shop?gssencmode=require", "less secure"],
])("%s is refused, without its password or the syntax of etcd", (url, why) => {
  expect(() => parseStoreUrl(url)).toThrow(why);
  expect(() => parseStoreUrl(url)).not.toThrow(/secret|etcd/);
  expect(redactStoreUrl(url)).not.toContain("secret");
});

test("the parameters of etask have defaults, and the options of postgresStore win over them", () => {
  expect(locationOf("postgres://db:1/shop?schema=public&connect_timeout=0")).toMatchObject({
    schema: "etask",
    address: "db:1/shop",
    connectionsMax: 8,
    connectTimeoutMs: 30_000,
  });
  const connectionString = "postgres://db/shop?schema=a&schema=b&connections=4&connect_timeout=15";
  const pool: pg.PoolConfig = { connectionString, max: 50 };
  expect(postgresStore(pool).location).toMatchObject({
    schema: "b",
    connectionsMax: 4,
    connectTimeoutMs: 15_000,
  });
  const own = { schema: "c", connectionsMax: 5 };
  expect(postgresStore({ ...pool, ...own }).location).toMatchObject(own);
});

test("a database may have an @ in its name where it cannot be the end of a password", () => {
  for (const url of ["postgres://u:secret@db:5432/a@b", "postgres://db/a@b"]) {
    expect(locationOf(url).settings.database).toBe("a@b");
  }
});

test("listen wins over host and port, for the listener only", () => {
  const location = locationOf("postgres:///shop?host=pooler&port=6432&listen=[::1]");
  expect(clientConfig(location, "listening")).toMatchObject({ host: "::1", port: 5432 });
  expect(clientConfig(location, "statements")).toMatchObject({ host: "pooler", port: 6432 });
});

test("the timeouts in options are left out, and the rest stays", () => {
  const { options } = configOf("options=-c statement_timeout=1 endpoint=a --lock-timeout=1\\ s");
  expect(options).toBe("endpoint=a");
});

test.each([
  ["sslaccept=strict&sslmode=no-verify", { rejectUnauthorized: true }],
  ["sslaccept=accept_invalid_certs", { rejectUnauthorized: false }],
  ["sslaccept=accept_invalid_certs&sslmode=verify-full", { rejectUnauthorized: true }],
  ["sslrootcert=system", { rejectUnauthorized: true }],
  ["ssl_min_protocol_version=TLSv1.3", { minVersion: "TLSv1.3" }],
  ["channel_binding=require", {}],
  ["ssl=true", {}],
  ["ssl=false&gssencmode=disable", false],
])("%s gives the TLS options %o", (query, ssl) => {
  expect(configOf(query).ssl).toEqual(ssl);
});

test.each([
  ["postgres://u:secret@db", "{ connectionString: url }"],
  [{ connectionString: "mysql://u:secret@db" }, "must start with postgres://"],
  [{ shema: "a" }, 'no option "shema"'],
  [{ schema: "A" }, "schema must be"],
  [{ password: ["secret"] }, "password must be of type string or function"],
  [{ port: "x" }, "port must be"],
  [{ connectionsMax: 101 }, "connectionsMax must be"],
  [{ stream: () => {} }, "local proxy"],
  [{ ssl: { secureContext: {} } }, "Use ssl.ca"],
])("postgresStore refuses %o", (config, why) => {
  expect(() => postgresStore(config as never)).toThrow(why);
  expect(() => postgresStore(config as never)).not.toThrow("secret");
});

test.each([
  ["28P01", "password authentication failed", /the password\.$/, /ssl/],
  ["28000", "no pg_hba.conf entry for host, no encryption", /add sslmode/, /password/],
  ["DEPTH_ZERO_SELF_SIGNED_CERT", "self-signed certificate", /no-verify/, /host name/],
  ["ERR_TLS_CERT_ALTNAME_INVALID", "does not match", /host name/, /sslrootcert/],
])("the error %s has advice for its own case only", (code, text, own, other) => {
  const { message } = postgresError("db", Object.assign(new Error(text), { code }), false);
  expect(message).toMatch(own);
  expect(message).not.toMatch(other);
});
