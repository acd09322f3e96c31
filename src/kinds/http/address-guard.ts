/**
 * Decides which addresses a task may connect to, to prevent server-side request forgery.
 *
 * A URL from outside, in a task's input or in a redirect, must not lead a worker to services that
 * only its own network can reach. So the guard checks the address of the connection itself: the one
 * in the URL, or each one that the name resolves to, in the very lookup whose result the socket
 * uses. A name that resolves differently the second time gains nothing.
 *
 * "Public" is everything outside of the registries of special-purpose addresses, which ipaddr.js
 * lists. IPv4 addresses embedded in IPv6 ones (mapped, NAT64, 6to4) are judged as the IPv4 address
 * that they reach.
 */
import { type LookupAddress, lookup } from "node:dns";
import { BlockList, isIP, type LookupFunction } from "node:net";
import ipaddr from "ipaddr.js";
import { InvalidOptionsError } from "../../base/errors.ts";
import { shown } from "../../base/values/options.ts";
import { HttpRefusedAddressError, HttpUnreachableError } from "./http-errors.ts";

/** Decides whether a host and its addresses may be called. */
export interface AddressGuard {
  /** Whether all addresses of this host are allowed. */
  trusts(host: string): boolean;
  /** Whether this IP address is public or explicitly allowed. */
  admits(address: string): boolean;
}

const ALLOWED_MAX = 100;

/** ipaddr.js also calls unassigned IPv6 addresses "unicast". Only these are on the Internet. */
const GLOBAL_IPV6 = ipaddr.IPv6.parseCIDR("2000::/3");
/** Networks whose addresses have an IPv4 address right after the prefix: mapped, NAT64, 6to4. */
const IPV4_CARRIERS = ["::ffff:0:0/96", "64:ff9b::/96", "2002::/16"].map((network) =>
  ipaddr.IPv6.parseCIDR(network),
);

/** Whether an IP address denotes the same host everywhere on the Internet. */
export function isPublicAddress(address: string): boolean {
  const reached = reachedBy(address);
  return reached.range() === "unicast" && (reached.kind() === "ipv4" || reached.match(GLOBAL_IPV6));
}

/** The IPv4 address that is embedded in an IPv6 one, or else the address itself. */
function reachedBy(address: string): ipaddr.IPv4 | ipaddr.IPv6 {
  if (isIP(address) === 4) return ipaddr.IPv4.parse(address);
  // ipaddr.js refuses zones such as `%br-0`, and takes `::1.2.3.4` for a mapped address. So it gets
  // the address without a zone, and in hex, as a URL writes it.
  const { hostname } = new URL(`http://[${address.split("%")[0]}]`);
  const ipv6 = ipaddr.IPv6.parse(hostname.slice(1, -1));
  const carrier = IPV4_CARRIERS.find((network) => ipv6.match(network));
  if (!carrier) return ipv6;
  const start = carrier[1] / 8;
  return new ipaddr.IPv4(ipv6.toByteArray().slice(start, start + 4));
}

/**
 * Creates a guard from `allowPrivate`: hosts (`"intranet"`, `"*.svc.local"`), IP addresses and
 * networks (`"10.1.0.0/16"`) that may be called although they are not public.
 *
 * @throws InvalidOptionsError (`INVALID_OPTIONS`) naming the entry that is none of these.
 */
export function createAddressGuard(allowed: readonly string[]): AddressGuard {
  if (!Array.isArray(allowed) || allowed.length > ALLOWED_MAX) {
    throw new InvalidOptionsError(
      `allowPrivate must be true, false or a list of up to ${ALLOWED_MAX} hosts and networks; ` +
        `got ${shown(allowed)}.`,
    );
  }
  const networks = new BlockList();
  const hosts = new Set<string>();
  const suffixes: string[] = [];
  for (const entry of allowed) {
    if (addNetwork(networks, entry)) continue;
    const host = requireHost(entry);
    if (host.startsWith("*.")) suffixes.push(host.slice(1));
    else hosts.add(host);
  }
  return {
    trusts: (host) => hosts.has(host) || suffixes.some((suffix) => host.endsWith(suffix)),
    admits: (address) => {
      if (isPublicAddress(address)) return true;
      const reached = reachedBy(address);
      return networks.check(reached.toString(), reached.kind());
    },
  };
}

/**
 * The option `allowPrivate` as a guard, and whether it allows every address.
 *
 * @throws InvalidOptionsError (`INVALID_OPTIONS`) naming the entry that is not allowed.
 */
export function resolveAllowPrivate(given: boolean | readonly string[] = false): {
  readonly guard: AddressGuard;
  readonly allowAll: boolean;
} {
  const guard = createAddressGuard(typeof given === "boolean" ? [] : given);
  return { guard, allowAll: given === true };
}

/** Adds an IP address or a network such as `10.1.0.0/16`; false when the entry is neither. */
export function addNetwork(networks: BlockList, entry: unknown): boolean {
  const [, network = "", prefix] = /^([\d.]+|[\da-f:.]+)(?:\/(\d{1,3}))?$/i.exec(`${entry}`) ?? [];
  const family = isIP(network);
  if (family === 0) return false;
  const bits = family === 4 ? 32 : 128;
  const length = prefix === undefined ? bits : Number(prefix);
  if (length > bits) return false;
  networks.addSubnet(network, length, family === 4 ? "ipv4" : "ipv6");
  return true;
}

function requireHost(entry: unknown): string {
  if (typeof entry === "string" && /^(\*\.)?[a-z\d_]([a-z\d_.-]*[a-z\d])?$/i.test(entry)) {
    return entry.toLowerCase();
  }
  throw new InvalidOptionsError(
    'allowPrivate must name hosts ("intranet", "*.svc.local"), IP addresses or networks ' +
      `("10.1.0.0/16"), without ports; got ${shown(entry)}.`,
  );
}

/** The host of a URL in the guard's form: without brackets and without a final dot. */
export function hostOf(url: URL): string {
  return url.hostname.replace(/^\[|\]$/g, "").replace(/\.$/, "");
}

/** @throws HttpRefusedAddressError when `host` is an IP address that is not allowed. */
export function requireAdmitted(guard: AddressGuard, host: string): void {
  if (isIP(host) === 0 || guard.trusts(host) || guard.admits(host)) return;
  throw refused(host, host);
}

/**
 * Checks the peer of a socket that was opened to `host`.
 *
 * @throws HttpRefusedAddressError if it is not allowed, HttpUnreachableError if it is unknown.
 */
export function requireConnected(guard: AddressGuard, host: string, peer?: string): void {
  if (guard.trusts(normalized(host))) return;
  // A socket that was reset at once has no peer either, which is worth a retry.
  if (!peer) {
    throw new HttpUnreachableError(
      `Nothing was sent to ${host}, because the address of the connection could not be checked.`,
    );
  }
  if (!guard.admits(peer)) throw refused(host, peer);
}

function normalized(host: string): string {
  return host.replace(/\.$/, "").toLowerCase();
}

/**
 * A DNS lookup for sockets that returns only addresses allowed by the guard, and fails if there are
 * none.
 */
export function guardedLookup(guard: AddressGuard): LookupFunction {
  return (hostname, options, callback) => {
    lookup(hostname, { ...options, all: true }, (error, found: LookupAddress[]) => {
      if (error) return callback(error, []);
      const trusted = guard.trusts(normalized(hostname));
      const admitted = trusted ? found : found.filter(({ address }) => guard.admits(address));
      const [first] = admitted;
      if (!first) return callback(refused(hostname, found[0]?.address ?? ""), []);
      if (options.all) callback(null, admitted);
      else callback(null, first.address, first.family);
    });
  };
}

function refused(host: string, address: string): HttpRefusedAddressError {
  const what = host === address ? `${host} is` : `${host} resolves to ${address}, which is`;
  return new HttpRefusedAddressError(
    `${what} not a public address, and the URL did not come from the task's definition. To allow ` +
      `it, set allowPrivate: [${JSON.stringify(host)}].`,
  );
}
