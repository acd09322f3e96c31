import { isIP } from "node:net";
import { checkServerIdentity, type PeerCertificate } from "node:tls";

/** The name that a TLS client sends to the server, and the name that the certificate must have. */
export interface TlsName {
  /** The server name to send (SNI); `undefined` to use the host of the address. */
  readonly name: string | undefined;
  /** TLS options that replace the check of the certificate's name; empty for the default check. */
  readonly verify: {
    checkServerIdentity?(name: string, certificate: PeerCertificate): Error | undefined;
  };
}

/**
 * Chooses the TLS server name for a connection to `HOST:PORT`. Normally that is `given`, or else
 * the host.
 *
 * TLS does not allow an IP address as a server name (RFC 6066), and Node prints a warning when one
 * is sent, as grpc-js does by default. So for an IP address a dummy name is sent, while the
 * certificate is still checked against the address.
 */
export function tlsNameOf(address: string, given: string | undefined): TlsName {
  const host = address.replace(/:\d+$/, "").replace(/^\[|\]$/g, "");
  if (given !== undefined || isIP(host) === 0) return { name: given, verify: {} };
  return {
    name: "address.invalid",
    verify: { checkServerIdentity: (_name, certificate) => checkServerIdentity(host, certificate) },
  };
}
