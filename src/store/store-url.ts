import { existsSync } from "node:fs";
import { isIPv6 } from "node:net";
import { resolve } from "node:path";
import { EtaskError } from "../base/errors.ts";
import { expandHome } from "../base/process/home-path.ts";
import { byteSize, typedSize } from "../base/values/byte-size.ts";
import { shown } from "../base/values/options.ts";
import { NAMESPACE_LENGTH_MAX } from "./limits.ts";
import {
  POSTGRES_SCHEME,
  type PostgresLocation,
  parsePostgresUrl,
  redactPostgresUrl,
} from "./postgres/url.ts";

/** A store URL is malformed. The message shows the allowed forms, and never a password. */
export class StoreUrlError extends EtaskError {
  readonly code = "STORE_URL";
}

/** The location of a store, parsed from its URL. */
export type StoreLocation =
  | { readonly driver: "memory" }
  | { readonly driver: "embedded"; readonly directory: string }
  | EtcdLocation
  | PostgresLocation;

/** A store that a URL alone cannot describe, from `postgresStore`. Accepted in place of a URL. */
export interface StoreConfig {
  /** Names the store, without its credentials. */
  readonly url: string;
  /** @internal */ readonly location: PostgresLocation;
}

/** The address of an etcd cluster, and the user. */
export interface EtcdLocation {
  readonly driver: "etcd";
  readonly endpoints: readonly { readonly host: string; readonly port: number }[];
  /** The prefix of every key, without its final slash. */
  readonly namespace: string;
  readonly username: string | undefined;
  readonly password: string | undefined;
  /** Present for `etcds:`; its fields are paths of files. */
  readonly tls:
    | {
        readonly ca: string | undefined;
        readonly cert: string | undefined;
        readonly key: string | undefined;
        readonly serverName: string | undefined;
      }
    | undefined;
  /** The servers' `--quota-backend-bytes`, if they do not report it themselves. */
  readonly quotaBytes: number | undefined;
}

/** Default namespace on etcd, the prefix of every key. */
export const DEFAULT_NAMESPACE = "etask";

const USAGE =
  "Store URLs are memory:, embedded:DIRECTORY, " +
  "postgres://[USER:PASSWORD@]HOST:PORT/DATABASE[?schema=NAME&sslmode=MODE], " +
  "etcd://HOST:PORT[,HOST:PORT…][/NAMESPACE] and " +
  "etcds://[USER:PASSWORD@]HOST:PORT…[/NAMESPACE][?ca=FILE&cert=FILE&key=FILE&serverName=NAME]; " +
  "the last two take quota=SIZE, such as quota=4GiB.";
const ETCD = /^(etcds?):\/\/(?:([^@/?#]*)@)?([^@/?#]+)(?:\/([^@?#]*))?(?:\?([^#]*))?$/;
const HOST = /^(\[[0-9A-Fa-f:.]+\]|[A-Za-z0-9._-]+)(?::(\d{1,5}))?$/;
const NAMESPACE = /^\/?[\w.%-]+(?:\/[\w.%-]+)*$/;
/** A percent-encoded character of printable ASCII. */
const ESCAPE = /%(?:[2-6][0-9a-f]|7[0-9a-e])/gi;
const NOT_ENCODED = "user and password must be percent-encoded (%40 for @, %2F for /, and so on)";
const TLS_PARAMETERS = ["ca", "cert", "key", "serverName"];
const PARAMETERS = [...TLS_PARAMETERS, "quota"];

/** @throws StoreUrlError (`STORE_URL`) saying what is wrong and which forms are allowed. */
export function parseStoreUrl(url: string): StoreLocation {
  if (typeof url !== "string") throw malformed(`it must be a string; got ${shown(url)}`);
  if (POSTGRES_SCHEME.test(url)) {
    const location = parsePostgresUrl(url);
    if (typeof location !== "string") return location;
    throw new StoreUrlError(`The store URL is malformed: ${location}.`);
  }
  const scheme = /^[A-Za-z][A-Za-z0-9+.-]*:/.exec(url)?.[0];
  const rest = url.slice(scheme?.length);
  switch (scheme) {
    case "memory:":
      if (rest === "") return { driver: "memory" };
      throw malformed("nothing may follow memory:");
    case "embedded:":
      return { driver: "embedded", directory: directoryOf(rest) };
    case "etcd:":
    case "etcds:":
      return parseEtcdUrl(scheme, rest);
    case undefined:
      throw malformed("it has no known scheme");
    default:
      throw malformed(`${shown(scheme)} is not a known store scheme`);
  }
}

/** Whether `value` comes from `postgresStore`, of any copy of etask. */
export function isStoreConfig(value: unknown): value is StoreConfig {
  return (value as Partial<StoreConfig> | undefined)?.location?.driver === "postgres";
}

/** @throws StoreUrlError (`STORE_URL`) like {@link parseStoreUrl}. */
export function storeLocationOf(store: string | StoreConfig): StoreLocation {
  return isStoreConfig(store) ? store.location : parseStoreUrl(store);
}

/** Refuses an ambiguous path, because a wrong one would silently open an empty store. */
function directoryOf(path: string): string {
  if (path === "" || path.includes("\0")) {
    throw malformed("embedded: needs a directory, as in embedded:./.etask");
  }
  if (/^\/\/[^/]/.test(path)) {
    throw malformed(
      `embedded: takes a directory without //; use embedded:${path.slice(2)} for a relative path ` +
        `or embedded:${path.slice(1)} for an absolute one`,
    );
  }
  if (path !== path.trim()) {
    throw malformed(
      `the directory ${shown(path)} starts or ends with whitespace; remove it, or put ./ before ` +
        "and / after the name",
    );
  }
  const expanded = expandHome(path);
  const literally = `for a directory with that literal name, write embedded:./${path}`;
  if (/^(~|\$[{A-Za-z_]|%\w+%)/.test(expanded)) {
    throw malformed(`only ~/ is expanded in ${shown(path)}; write the full path or, ${literally}`);
  }
  // compat(data): earlier versions stored their tasks in a folder named `~`, which must not be
  // left behind unnoticed.
  if (expanded !== path && existsSync(path)) {
    throw malformed(
      `${path} expands to ${expanded}, but ${resolve(path)} also exists; move it there or, ` +
        `${literally}`,
    );
  }
  return expanded;
}

/** The URL for display and logs: without user and password, also if it is malformed. */
export function redactStoreUrl(url: string): string {
  if (POSTGRES_SCHEME.test(url)) return redactPostgresUrl(url);
  let userInfo = /^([^:]*:\/\/)[^@/?#]*@/;
  try {
    parseStoreUrl(url);
  } catch {
    userInfo = /^([^:]*:\/\/).*@/s;
  }
  return url.replace(userInfo, "$1").replace(/([?&][a-z]*password=).*/is, "$1…");
}

function parseEtcdUrl(scheme: "etcd:" | "etcds:", rest: string): EtcdLocation {
  const match = ETCD.exec(scheme + rest);
  try {
    if (match) return etcdLocation(match);
  } catch (error) {
    if (!mayHoldPassword(rest)) throw error;
  }
  if (mayHoldPassword(rest)) throw malformed(NOT_ENCODED);
  throw malformed(rest.includes("#") ? "it must not contain #" : `${scheme} needs //HOST:PORT`);
}

/** A stray @ may be part of an unencoded password; then no part of the URL may be shown. */
function mayHoldPassword(rest: string): boolean {
  return rest.replace(/^\/\/[^@/?#]*@/, "").includes("@");
}

function etcdLocation([, scheme, userInfo, hosts, path, query]: RegExpExecArray): EtcdLocation {
  const namespace = namespaceOf(path ?? "");
  const parameters = new URLSearchParams(query ?? "");
  for (const [name, value] of parameters) {
    if (!PARAMETERS.includes(name)) throw malformed(`it has an unknown parameter ${shown(name)}`);
    if (value === "") throw malformed(`the parameter "${name}" is empty`);
    if (parameters.getAll(name).length > 1) {
      throw malformed(`the parameter "${name}" is given twice`);
    }
  }
  if (scheme === "etcd" && TLS_PARAMETERS.some((name) => parameters.has(name))) {
    throw malformed("TLS parameters require the etcds: scheme");
  }
  const file = (name: string) => expandHome(parameters.get(name) ?? "") || undefined;
  if ((file("cert") === undefined) !== (file("key") === undefined)) {
    throw malformed("cert and key must be given together");
  }
  return {
    driver: "etcd",
    endpoints: (hosts ?? "").split(",").map(endpoint),
    namespace,
    ...credentials(userInfo),
    tls:
      scheme === "etcds"
        ? {
            ca: file("ca"),
            cert: file("cert"),
            key: file("key"),
            serverName: parameters.get("serverName") ?? undefined,
          }
        : undefined,
    quotaBytes: quotaOf(parameters.get("quota")),
  };
}

/** `path` follows the slash after the hosts, so a second slash belongs to the namespace. */
function namespaceOf(path: string): string {
  const written = path.replace(/\/+$/, "") || DEFAULT_NAMESPACE;
  const isWellFormed = NAMESPACE.test(written) && !written.replace(ESCAPE, "").includes("%");
  const namespace = isWellFormed ? decodeURIComponent(written).replace(/\/+$/, "") : "";
  if (namespace !== "" && namespace.length <= NAMESPACE_LENGTH_MAX) return namespace;
  throw malformed(
    'the namespace must be segments of ASCII letters, digits and . _ - joined by "/", with other ' +
      `printable ASCII percent-encoded, at most ${NAMESPACE_LENGTH_MAX} characters; ` +
      `got ${shown(written)}`,
  );
}

function quotaOf(text: string | null): number | undefined {
  if (text === null) return undefined;
  try {
    return byteSize("quota", typedSize(text), 1, Number.MAX_SAFE_INTEGER);
  } catch {
    throw malformed(
      `quota must be a number of bytes, or a size in KiB, MiB or GiB; got ${shown(text)}`,
    );
  }
}

function endpoint(text: string): { host: string; port: number } {
  const match = HOST.exec(text);
  const port = Number(match?.[2] ?? 2379);
  const host = match?.[1]?.replace(/^\[|\]$/g, "");
  if (!host || port < 1 || port > 65_535 || (text.startsWith("[") && !isIPv6(host))) {
    throw malformed(`${shown(text)} is not HOST:PORT with a port from 1 to 65535`);
  }
  return { host, port };
}

function credentials(userInfo: string | undefined): Pick<EtcdLocation, "username" | "password"> {
  if (userInfo === undefined) return { username: undefined, password: undefined };
  const colon = userInfo.indexOf(":");
  if (colon < 1) throw malformed("it needs USER:PASSWORD before the @");
  try {
    return {
      username: decodeURIComponent(userInfo.slice(0, colon)),
      password: decodeURIComponent(userInfo.slice(colon + 1)),
    };
  } catch {
    throw malformed(NOT_ENCODED);
  }
}

function malformed(why: string): StoreUrlError {
  return new StoreUrlError(`The store URL is malformed: ${why}. ${USAGE}`);
}
