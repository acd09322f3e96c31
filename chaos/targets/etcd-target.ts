/**
 * A single etcd or a cluster of three on the loopback address. There is a proxy between each
 * process and each member, and one in front of each member's peer port, which identifies the
 * sender.
 *
 * The advertised client addresses of members lead nowhere, so nobody can bypass the proxies.
 */
import { readdir } from "node:fs/promises";
import { join } from "node:path";
import type { Chance } from "../../sim/engine/chance.ts";
import { openEtcdStore } from "../../src/store/etcd/index.ts";
import { openStore } from "../../src/store/open-store.ts";
import {
  type EtcdLine,
  type EtcdServer,
  ROOT_PASSWORD,
  startEtcdCluster,
} from "../../test/support/etcd-server.ts";
import { type Address, LinkProxy } from "../network/link-proxy.ts";
import { ClientLinks, PeerLinks } from "../network/links.ts";
import { clientFaults } from "./client-faults.ts";
import { canMeddle, type DiskUser, diskFaults } from "./disk-faults.ts";
import { memberFaults } from "./member-faults.ts";
import { memberReplaced, rollingUpgrade } from "./membership-faults.ts";
import { command } from "./operator.ts";
import { operatorFaults } from "./operator-faults.ts";
import { peerFaults } from "./peer-faults.ts";
import { endAlarms, quotaReached } from "./quota-fault.ts";
import type { FaultWorld, Target } from "./target.ts";
import { makeUser, tokensLost, USER } from "./users.ts";

const NOWHERE = "http://127.0.0.1:1";
const NAMESPACE = "chaos";
/** A quota with enough space for the data of a run. */
const QUOTA_BYTES = 25_165_824;
const QUOTA_BYTES_PER_MS = 400;

/** The setup of a cluster. */
export interface EtcdPlan {
  readonly size: 1 | 3;
  /** The release lines before and after an upgrade; the same one twice means no upgrade. */
  readonly lines: readonly [EtcdLine, EtcdLine];
  /** Whether it has users and passwords. */
  readonly users: boolean;
  readonly stormMs: number;
  /** The folder for the members' logs. */
  readonly logs: string;
}

/** Chooses everything that was not specified. */
export function planEtcd(
  given: Pick<EtcdPlan, "size" | "stormMs" | "logs"> & { readonly etcd: string | undefined },
  chance: Chance,
): EtcdPlan {
  const { etcd, ...rest } = given;
  const users = chance.happens(0.5);
  const upgraded = chance.happens(0.5);
  const lines: EtcdPlan["lines"] =
    etcd === "upgrade" || (etcd === undefined && upgraded) ? ["3.4", "3.5"] : ["3.5", "3.5"];
  return { ...rest, users, lines: etcd === "3.4" ? ["3.4", "3.4"] : lines };
}

/** Starts the cluster with its proxies. */
export async function etcdTarget({ size, lines, users, stormMs, logs }: EtcdPlan): Promise<Target> {
  const peers = new PeerLinks();
  const cluster = await startEtcdCluster(size, {
    ...{ line: lines[0], auth: users, logs },
    quotaBytes: QUOTA_BYTES + QUOTA_BYTES_PER_MS * stormMs,
    flags: [`--advertise-client-urls=${NOWHERE}`],
    ...(size > 1 ? { peerRoute: (member, target) => peerRoute(peers, member, target) } : {}),
  });
  const { members } = cluster;
  if (users) await makeUser(members, NAMESPACE);
  await nameMembers(peers, members);
  const links = new Map<string, ClientLinks>();
  const user = users ? USER : "";
  const bare = await openEtcdStore({
    ...{ endpoints: members.map(({ endpoint }) => endpoint), discover: false },
    ...(users ? { username: "root", password: ROOT_PASSWORD } : {}),
  });
  const meddling = await canMeddle();
  const joined = () => nameMembers(peers, members);
  return {
    get title() {
      const versions = new Set(members.map(({ version }) => version));
      return `${size} × etcd ${[...versions].join(" and ")}${users ? " with users" : ""}`;
    },
    urlFor: async (actor) => {
      const link = new ClientLinks();
      links.set(actor, link);
      for (const [index, { endpoint }] of members.entries()) {
        link.proxies.push(await startProxy(endpoint, link, index));
      }
      const addresses = link.proxies.map(({ address: { host, port } }) => `${host}:${port}`);
      return `etcd://${user}${addresses.join(",")}/${NAMESPACE}`;
    },
    cutOff: (actor) => {
      const link = links.get(actor);
      link?.hold(true);
      return () => link?.hold(false);
    },
    openDirect: () => openStore(`${cluster.url.replace("//", `//${user}`)}/${NAMESPACE}`),
    injectors: [
      [
        ...memberFaults(members),
        ...(size > 1 ? [...peerFaults(members, peers), memberReplaced(members, joined)] : []),
        rollingUpgrade(members, lines),
        quotaReached(members, NAMESPACE, bare),
        ...(meddling ? diskFaults(diskOf(members)) : []),
      ],
      [
        ...clientFaults(links, size),
        ...operatorFaults(members),
        ...(users ? [tokensLost(members)] : []),
      ],
    ],
    leftOut: meddling
      ? []
      : ["slow, failing and full disks (no strace, or no permission to trace)"],
    maintain: (recorded) => endAlarms(members, recorded),
    leases: async () => leasesOf(members),
    [Symbol.asyncDispose]: async () => {
      await bare.close();
      await cluster[Symbol.asyncDispose]();
      const proxies = [...links.values()].flatMap((link) => link.proxies);
      const all = [...proxies, ...peers.proxies];
      await Promise.all(all.map((proxy) => proxy[Symbol.asyncDispose]()));
    },
  };
}

function diskOf(members: readonly EtcdServer[]): (world: FaultWorld) => Promise<DiskUser> {
  return async ({ chance }) => {
    const index = chance.below(members.length);
    const member = members[index] as EtcdServer;
    const { pid, dataDir } = member;
    const wal = join(dataDir, "member", "wal");
    const logs = (await readdir(wal)).filter((name) => name.endsWith(".wal"));
    const files = [...logs.map((name) => join(wal, name)), join(dataDir, "member", "snap", "db")];
    return { what: `member ${index}`, pid, files, recover: () => member.restart() };
  };
}

function startProxy(target: Address, link: ClientLinks, member: number): Promise<LinkProxy> {
  return LinkProxy.start(target, {
    flow: (_source, direction) => link.flow(member, direction),
    refuses: () => link.refused,
  });
}

async function peerRoute(peers: PeerLinks, member: number, target: Address): Promise<Address> {
  const proxy = await LinkProxy.start(target, {
    // Members identify themselves in a header of the first request on each connection.
    sourceOf: (first) => /^X-Server-From: *([0-9a-f]+)/im.exec(first.toString("latin1"))?.[1],
    flow: (source, direction) => peers.flow(source, member, direction),
    refuses: () => false,
  });
  peers.proxies.push(proxy);
  return proxy.address;
}

async function nameMembers(peers: PeerLinks, members: readonly EtcdServer[]): Promise<void> {
  const text = await command(members, "member", "list", "-w", "simple");
  for (const row of text.trim().split("\n")) {
    const [id = "", , name = ""] = row.split(",").map((cell) => cell.trim());
    peers.name(id, Number(name.slice(1)));
  }
}

async function leasesOf(members: readonly EtcdServer[]): Promise<readonly string[]> {
  const text = await command(members, "lease", "list");
  return text.split("\n").filter((row) => /^[0-9a-f]{8,}$/.test(row.trim()));
}
