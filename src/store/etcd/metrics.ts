/**
 * Reads the Prometheus metrics of an etcd server. The driver uses them for what the gRPC API does
 * not tell it: the quota where the status lacks it, the status if the user may not ask for it, and
 * which members are connected.
 */
import { type IncomingMessage, request as requestHttp } from "node:http";
import { request as requestHttps } from "node:https";
import type { TlsFiles } from "../../base/security/tls-files.ts";
import type { EtcdAddress } from "./etcd-options.ts";

const ANSWER_MS = 2_000;
const ANSWER_BYTES_MAX = 4_194_304;

/** The metrics of a server. */
export interface EtcdMetrics {
  readonly version: string;
  /** The value of a metric; `undefined` if the server does not have it. */
  number(name: string): number | undefined;
  /** The ids of the other members that it knows, and whether it is connected with them. */
  readonly peers: ReadonlyMap<string, boolean>;
}

/**
 * Fetches a server's metrics: 150 KB of text, served on the client port over HTTP, with or without
 * TLS, and without authentication.
 *
 * @throws Error when there are none, because of a firewall or another port for metrics.
 */
export async function readMetrics(
  { host, port }: EtcdAddress,
  tls: TlsFiles | undefined,
): Promise<EtcdMetrics> {
  const response = await new Promise<IncomingMessage>((resolve, reject) => {
    // Without an agent, because a pooled connection would keep the process alive.
    const options = { host, port, path: "/metrics", timeout: ANSWER_MS, agent: false };
    const { serverName, ...material } = tls?.() ?? {};
    const named = serverName === undefined ? undefined : { servername: serverName };
    const request = tls
      ? requestHttps({ ...options, ...material, ...named })
      : requestHttp(options);
    request.once("response", resolve);
    request.once("error", reject);
    request.once("timeout", () => request.destroy(new Error("the request timed out")));
    request.end();
  });
  let text = "";
  for await (const chunk of response.setEncoding("utf8")) {
    text += chunk;
    if (text.length > ANSWER_BYTES_MAX) break;
  }
  const version = /^etcd_server_version\{server_version="([^"]+)"\}/m.exec(text)?.[1];
  if (version === undefined) throw new Error("The server's metrics are not etcd metrics.");
  const peers = text.matchAll(/^etcd_network_active_peers\{.*Remote="([^"]+)"\} (\d+)$/gm);
  return {
    version,
    number(name) {
      const value = Number(new RegExp(`^${name} (\\S+)$`, "m").exec(text)?.[1]);
      return Number.isFinite(value) ? value : undefined;
    },
    peers: new Map(Array.from(peers, ([, id = "", count]) => [id, Number(count) > 0])),
  };
}
