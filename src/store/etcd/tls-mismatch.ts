import { connect as connectPlain, type Socket } from "node:net";
import { connect as connectTls } from "node:tls";
import type { Clock } from "../../base/time/clock.ts";
import { isUnavailable } from "../store-errors.ts";
import type { EtcdAddress, ResolvedEtcdOptions } from "./etcd-options.ts";

const PROBE_MS = 1_000;
/** The first bytes of an HTTP/2 client: the preface and an empty SETTINGS frame. */
const HTTP2_HELLO: Buffer = Buffer.concat([
  Buffer.from("PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n", "latin1"),
  Buffer.from([0, 0, 0, 4, 0, 0, 0, 0, 0]),
]);
/** The type of the SETTINGS frame, with which an HTTP/2 server begins. It is in the fourth byte. */
const SETTINGS = 4;

/**
 * Finds out whether opening failed because only one side uses TLS. gRPC reports that like any other
 * broken connection, so this tries the servers the other way round.
 *
 * @returns the message for the user, or `undefined`.
 */
export async function findTlsMismatch(
  { endpoints, tls, clock }: ResolvedEtcdOptions,
  error: unknown,
): Promise<string | undefined> {
  if (!isUnavailable(error)) return undefined;
  const probe = tls === undefined ? speaksTls : speaksPlainHttp2;
  const speaks = await Promise.all(endpoints.map((endpoint) => probe(endpoint, clock)));
  const found = endpoints[speaks.indexOf(true)];
  if (found === undefined) return undefined;
  const { host, port } = found;
  return tls === undefined
    ? `etcd at ${host}:${port} requires TLS: use an etcds:// URL, with ca= for its CA certificate.`
    : `etcd at ${host}:${port} does not use TLS: use an etcd:// URL, or enable TLS on the server.`;
}

function speaksTls({ host, port }: EtcdAddress, clock: Clock): Promise<boolean> {
  // Nothing secret is sent over this connection, so the server's identity does not matter yet.
  const socket = connectTls({ host, port, rejectUnauthorized: false });
  return answers(socket, clock, (yes) => socket.once("secureConnect", yes));
}

function speaksPlainHttp2({ host, port }: EtcdAddress, clock: Clock): Promise<boolean> {
  const socket = connectPlain({ host, port });
  socket.write(HTTP2_HELLO);
  return answers(socket, clock, (yes, no) => {
    socket.once("data", (bytes) => (bytes[3] === SETTINGS ? yes() : no()));
  });
}

/**
 * Resolves to true if `listen` calls `yes` before the socket fails, closes or times out. Closes the
 * socket in any case.
 */
async function answers(
  socket: Socket,
  clock: Clock,
  listen: (yes: () => void, no: () => void) => void,
): Promise<boolean> {
  const result = Promise.withResolvers<boolean>();
  const no = () => result.resolve(false);
  listen(() => result.resolve(true), no);
  socket.once("error", no);
  socket.once("close", no);
  const cancelTimer = clock.after(PROBE_MS, no);
  try {
    return await result.promise;
  } finally {
    cancelTimer();
    socket.destroy();
  }
}
