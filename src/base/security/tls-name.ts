import { isIP } from "node:net";
import { checkServerIdentity, type PeerCertificate } from "node:tls";

/** The name that a TLS client sends to the server, and the name that the certificate must have. */
export interface TlsName {
  /** `undefined`: that of its address. */
  readonly name: string | undefined;
  readonly verify: {
    checkServerIdentity?(name: string, certificate: PeerCertificate): Error | undefined;
  };
}

/**
 * The name for a server at `HOST:PORT`; `given` overrides that of the host.
 *
 * TLS does not allow IP addresses as server names (RFC 6066), and Node prints a warning when one is
 * sent, as grpc-js does by default. So for a server with only an address, a name that nobody has is
 * sent, while the certificate is still checked against the address.
 */
export function tlsNameOf(address: string, given: string | undefined): TlsName {
  const host = address.replace(/:\d+$/, "").replace(/^\[|\]$/g, "");
  if (given !== undefined || isIP(host) === 0) return { name: given, verify: {} };
  return {
    name: "address.invalid",
    verify: { checkServerIdentity: (_name, certificate) => checkServerIdentity(host, certificate) },
  };
}
