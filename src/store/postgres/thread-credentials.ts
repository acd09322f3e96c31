/**
 * Passes database credentials from the main thread to the *lease thread*, the worker thread that
 * renews leases over connections of its own, even while a handler blocks the main thread.
 *
 * A user's password function and `ssl.checkServerIdentity` cannot be sent to another thread. So the
 * main thread sends their results over a message port: every three seconds, and whenever the lease
 * thread asks. The lease thread asks for each new connection. If no answer comes at once, because
 * the main thread is blocked, it uses what it last received.
 */
import type { ConnectionOptions } from "node:tls";
import { MessageChannel, type MessagePort } from "node:worker_threads";
import { Wakeup } from "../../base/async/wakeup.ts";
import { within } from "../../base/async/within.ts";
import { messageOf } from "../../base/errors.ts";
import { publish } from "../../base/events/events.ts";
import { library } from "../../base/package-folder.ts";
import type { Clock } from "../../base/time/clock.ts";
import { acceptedCertificates, PASSWORD_FAILED } from "./client-config.ts";
import { copyOfSsl } from "./tls-options.ts";
import type { ClientSettings, PostgresLocation, PostgresLogin } from "./url.ts";

const REFRESH_MS = 3_000;
/** How long the lease thread waits for a newer password than the one that it has. */
const ANSWER_MS = 250;

interface Credentials {
  /** Missing if the password function has failed, or was not needed yet. */
  readonly password?: string | undefined;
  readonly ssl: ClientSettings["ssl"];
  /** In place of `ssl.checkServerIdentity`: the certificates that it has accepted. */
  readonly accepted?: readonly string[];
}

/**
 * A store's connection settings, without functions, so that they can be posted to a thread. `port`
 * must be transferred; closing it ends the updates.
 */
export interface SentLocation {
  readonly location: PostgresLocation;
  readonly hasPasswordFunction: boolean;
  readonly credentials: Credentials;
  readonly port: MessagePort;
}

/** The main thread's side. Sends credentials until the other thread ends. */
export function sendLocation(location: PostgresLocation, clock: Clock): SentLocation {
  const { port1, port2 } = new MessageChannel();
  const { password, ssl: _, ...rest } = location.settings;
  const hasPasswordFunction = typeof password === "function";
  void keepSending(location, port1, clock);
  return {
    location: { ...location, settings: hasPasswordFunction ? rest : { ...rest, password } },
    hasPasswordFunction,
    credentials: currentTls(location),
    port: port2,
  };
}

/**
 * Posts fresh credentials until the port closes. The password function needs the host, user and
 * database, so it is first called after the lease thread has sent those.
 */
async function keepSending(
  location: PostgresLocation,
  port: MessagePort,
  clock: Clock,
): Promise<void> {
  const closed = new AbortController();
  const asked = new Wakeup();
  let login: PostgresLogin | undefined;
  port.on("message", (sentLogin: PostgresLogin | undefined) => {
    login ??= sentLogin;
    asked.wake();
  });
  port.on("close", () => closed.abort()).unref();
  const bounds = { ms: location.connectTimeoutMs, clock, signals: [closed.signal] };
  const { password: getPassword } = location.settings;
  while (!closed.signal.aborted) {
    try {
      const coming = login && typeof getPassword === "function" ? getPassword(login) : undefined;
      const password = await within(Promise.resolve(coming), bounds);
      port.postMessage({ ...currentTls(location), password } satisfies Credentials);
    } catch (cause) {
      const error = new Error(`${PASSWORD_FAILED}: ${messageOf(cause)}`, { cause });
      publish("etask:loop:failed", { loop: "credentials", error });
    }
    await asked.waitFor(REFRESH_MS, clock, closed.signal);
  }
}

function currentTls(location: PostgresLocation): Credentials {
  const ssl = copyOfSsl(location.settings.ssl);
  if (typeof ssl !== "object" || !ssl.checkServerIdentity) return { ssl };
  const { checkServerIdentity: _, ...data } = ssl;
  return { ssl: data, accepted: acceptedCertificates(location) };
}

/** The lease thread's side: a location that always has the latest credentials. */
export function receiveLocation(sent: SentLocation, clock: Clock): PostgresLocation {
  const { location, port } = sent;
  let latest = sent.credentials;
  let nextPassword = Promise.withResolvers<string>();
  port.on("message", (credentials: Credentials) => {
    latest = { ...credentials, password: credentials.password ?? latest.password };
    if (credentials.password === undefined) return;
    nextPassword.resolve(credentials.password);
    nextPassword = Promise.withResolvers();
  });
  port.unref();
  const password = async (login?: PostgresLogin) => {
    // An older `pg` passes nothing.
    const { host, port: serverPort, user, database } = login ?? location.settings;
    port.postMessage({ host, port: serverPort, user, database });
    const lastPassword = latest.password;
    // There is no password yet, so wait for the first. The time limit for connecting bounds this.
    if (lastPassword === undefined) return nextPassword.promise;
    return (await within(nextPassword.promise, { ms: ANSWER_MS, clock })) ?? lastPassword;
  };
  const checkServerIdentity: ConnectionOptions["checkServerIdentity"] = (_host, certificate) => {
    if (latest.accepted?.includes(certificate.fingerprint256)) return undefined;
    // Ask for an update, because the main thread may have accepted this certificate by now.
    port.postMessage(undefined);
    return new Error("ssl.checkServerIdentity has not accepted this certificate yet");
  };
  const settings = {
    ...location.settings,
    ...(sent.hasPasswordFunction && { password }),
    get ssl() {
      return latest.accepted ? Object.assign({ checkServerIdentity }, latest.ssl) : latest.ssl;
    },
  };
  return { ...location, settings };
}

/** What `pg.defaults` says about the login, without functions. Each thread has its own `pg`. */
export function readPgDefaults(): ClientSettings {
  const { host, port, database, user, password, ssl } = pgDefaults();
  const dataOf = (object: object) =>
    Object.fromEntries(
      Object.entries(object).filter(
        ([name, value]) => typeof value !== "function" && name !== "secureContext",
      ),
    );
  const tls = copyOfSsl(ssl);
  const tlsData = tls && typeof tls === "object" ? dataOf(tls) : tls;
  return dataOf({ host, port, database, user, password, ssl: tlsData });
}

/** Applies the result of {@link readPgDefaults} in another thread. */
export function setPgDefaults(defaults: ClientSettings): void {
  Object.assign(pgDefaults(), defaults);
}

function pgDefaults(): ClientSettings {
  return (library("pg") as { defaults: ClientSettings }).defaults;
}
