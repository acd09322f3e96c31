import { connect, type Socket } from "node:net";
import { connect as connectTls } from "node:tls";
import type { TlsMaterial } from "../../../base/security/tls-files.ts";
import { tlsNameOf } from "../../../base/security/tls-name.ts";
import { addressText } from "../../../base/text/address-text.ts";
import type { EtcdAddress } from "../etcd-options.ts";

const READ_BYTES = 65_536;

/**
 * Connects to a server. Received bytes go to `onBytes` in a buffer that is reused; otherwise Node
 * allocates 64 KiB for each read, however little arrives.
 */
export function openSocket(
  { host, port }: EtcdAddress,
  tls: TlsMaterial | undefined,
  onBytes: (bytes: Buffer) => void,
): Socket {
  const address = {
    host,
    port,
    noDelay: true,
    onread: {
      buffer: Buffer.allocUnsafeSlow(READ_BYTES),
      callback: (count: number, buffer: Uint8Array) => {
        onBytes(Buffer.from(buffer.buffer, buffer.byteOffset, count));
        return true;
      },
    },
  };
  if (tls === undefined) return connect(address);
  const { serverName, ...material } = tls;
  const { name, verify } = tlsNameOf(addressText({ host, port }), serverName);
  return connectTls({
    ...address,
    ...material,
    ...verify,
    ALPNProtocols: ["h2"],
    servername: name ?? host,
  });
}
