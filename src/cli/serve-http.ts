/**
 * Implements the flag `--http`, with which a long-running command such as `etask worker` serves
 * health checks and metrics.
 */
import type { Logger as Pino } from "pino";
import type { App } from "../app/app.ts";
import { InvalidOptionsError } from "../base/errors.ts";
import { shown } from "../base/values/options.ts";
import type { ProbeAddress } from "../probe/index.ts";

/**
 * Parses `--http`: `HOST:PORT`, or only a port, to listen on this machine alone.
 *
 * @throws InvalidOptionsError (`INVALID_OPTIONS`) for anything else.
 */
export function httpAddress(text: string): ProbeAddress {
  // Matches `PORT`, `HOST:PORT` or `[IPV6]:PORT`.
  const [, ipv6, host = ipv6, port] =
    /^(?:(?:\[([\da-f:.]+)\]|([^\s:]+)):)?(\d{1,5})$/i.exec(text) ?? [];
  if (port !== undefined && Number(port) <= 65_535) {
    return { port: Number(port), ...(host && { host }) };
  }
  throw new InvalidOptionsError(
    `--http must be a port, such as 9464, or HOST:PORT, such as 0.0.0.0:9464 for all ` +
      `interfaces; got ${shown(text)}.`,
  );
}

/** Serves probes and metrics until it is disposed of; does nothing without an address. */
export async function serveHttp(
  app: App,
  address: ProbeAddress | undefined,
  log: Pino,
): Promise<AsyncDisposable | undefined> {
  if (!address) return undefined;
  const { serveProbe } = await import("../probe/index.ts");
  const probe = await serveProbe(app, address);
  log.info({ url: probe.url }, "serving /livez, /readyz, /metrics and /scale");
  return probe;
}
