/**
 * The etcd driver discovers further servers from the cluster's member list. This file decides
 * whether an address from that list can be called from here, and whether that is safe.
 */
import { isLoopback } from "../../base/text/address-text.ts";
import type { EtcdAddress, ResolvedEtcdOptions } from "./etcd-options.ts";

/** How the servers in the store URL are called, which applies to discovered ones, too. */
export type MemberAddressRules = Pick<ResolvedEtcdOptions, "tls" | "onlyLoopback">;

/**
 * Parses a client URL that a member advertises. Returns its address, or the end of a sentence that
 * says why it must not or cannot be called from here. `known` are the servers in the store URL: if
 * none of them is on this machine, a member's `localhost` is not our machine.
 */
export function memberAddress(
  url: string,
  known: readonly EtcdAddress[],
  { tls, onlyLoopback }: MemberAddressRules,
): EtcdAddress | string {
  const match = /^(https?):\/\/(\[[0-9A-Fa-f:.]+\]|[^:/]+):(\d+)\/?$/.exec(url);
  const host = match?.[2]?.replace(/^\[|\]$/g, "");
  if (!host || host === "0.0.0.0" || host === "::") return "is not one that clients can connect to";
  if (tls && match?.[1] !== "https") return "does not use TLS, which the store URL requires";
  if (!tls && match?.[1] !== "http") return "uses TLS, but the store URL does not";
  if (isLoopback(host)) {
    if (!known.some((each) => isLoopback(each.host)))
      return "is a loopback address on another machine";
  } else if (onlyLoopback) {
    return "would receive the password in plaintext";
  }
  return { host, port: Number(match?.[3]) };
}
