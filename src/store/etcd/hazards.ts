/**
 * The known defects of etcd versions. The driver looks up the version of each server here, to warn
 * the operator, to refuse versions that are unsafe, and to avoid requests that can crash them. A
 * *release line* is a major and minor version, such as "3.5".
 */

/** A defect of some etcd versions that may affect a task queue. */
export interface Hazard {
  readonly hazard: string;
  readonly advice: string;
}

interface KnownHazard extends Hazard {
  /** First patch with the fix, by release line; other lines are not affected. */
  readonly fixedIn: Readonly<Record<string, number>>;
  /** First patch with the defect, by release line. Default: the line's first one. */
  readonly since?: Readonly<Record<string, number>>;
}

const NEVER = Number.POSITIVE_INFINITY;
const SAFE_HERE = "etask remains correct, because it guards its writes and repeats stale reads.";

/** From etcd's changelogs and advisories, as far as a task queue or its operator is affected. */
const KNOWN: readonly KnownHazard[] = [
  {
    hazard: "The release line is no longer maintained and lacks security fixes.",
    advice: "Upgrade to a maintained release of etcd 3.5 or later.",
    fixedIn: { "3.4": NEVER },
  },
  {
    hazard: "Reads can be stale after a member's process is paused, or during a leader change.",
    advice: `Upgrade to 3.5.28, 3.6.9 or later. ${SAFE_HERE}`,
    fixedIn: { "3.4": 42, "3.5": 28, "3.6": 9 },
    since: { "3.4": 20 },
  },
  {
    hazard: "Watches can lose events when a stream is starved or a deletion is compacted.",
    advice: "Upgrade to 3.5.18 or later. Tasks may start late, until etask's check of its watches.",
    fixedIn: { "3.4": 36, "3.5": 18 },
  },
  {
    hazard: "Watches can repeat old events after a failover to a lagging member.",
    advice: "Upgrade to 3.5.22, 3.6.2 or later. The driver drops such events.",
    fixedIn: { "3.4": 38, "3.5": 22, "3.6": 2 },
  },
  {
    hazard: "Leases can be revoked too early by a slow or partitioned leader.",
    advice: `Upgrade to 3.5.13 or later. Workers may be replaced too early. ${SAFE_HERE}`,
    fixedIn: { "3.4": 31, "3.5": 13 },
  },
  {
    hazard: "A keep-alive can succeed for a lease that no longer exists.",
    advice: `Upgrade to 3.5.23, 3.6.5 or later. ${SAFE_HERE}`,
    fixedIn: { "3.4": 38, "3.5": 23, "3.6": 5 },
  },
  {
    hazard: "The revision can decrease after a crash during compaction.",
    advice:
      "Upgrade to 3.5.14 or later. The driver treats this as a restored store and lists again.",
    fixedIn: { "3.4": 32, "3.5": 14 },
  },
  {
    hazard: "Defragmenting a member while it is catching up can corrupt members.",
    advice: "Upgrade to 3.5.23, 3.6.5 or later; until then, never defragment a lagging member.",
    fixedIn: { "3.4": 38, "3.5": 23, "3.6": 5 },
  },
  {
    hazard:
      "A crash during defragmentation can corrupt a member; a single-member cluster can lose " +
      "writes.",
    advice: "Upgrade to 3.5.6 or later.",
    fixedIn: { "3.4": 21, "3.5": 6 },
  },
  {
    hazard: "Permissions and the space quota are not checked fully within nested transactions.",
    advice:
      "Upgrade to 3.5.33, 3.6.14 or later. Until then, any authenticated client can bypass its " +
      "limits: allow only trusted clients to connect (client certificates, network rules).",
    fixedIn: { "3.4": NEVER, "3.5": 33, "3.6": 14, "3.7": 1 },
  },
  {
    hazard:
      "A client that may access one key can reach all keys after it. Before 3.5.36, some " +
      "permissions are not checked at all during an alarm.",
    advice:
      "Upgrade to 3.5.37, 3.6.18, 3.7.5 or later. Until then, allow only trusted clients to " +
      "connect (client certificates, network rules).",
    fixedIn: { "3.5": 37, "3.6": 18, "3.7": 5 },
  },
];

/** The known hazards of a server version; none if the version cannot be parsed. */
export function hazardsOf(version: string): Hazard[] {
  const parsed = parseVersion(version);
  if (parsed === undefined) return [];
  const { line, patch } = parsed;
  return KNOWN.filter(({ fixedIn, since }) => {
    const fixed = fixedIn[line];
    return fixed !== undefined && patch < fixed && patch >= (since?.[line] ?? 0);
  }).map(({ hazard, advice }) => ({ hazard, advice }));
}

/** Why a server version must not be used at all; `undefined` if it may be used. */
export function refusalOf(version: string): string | undefined {
  const parsed = parseVersion(version);
  if (parsed === undefined) return undefined;
  const { major, minor, patch } = parsed;
  if (major === 3 && minor === 5 && patch <= 2) {
    return `etcd ${version} can corrupt its data silently: upgrade to 3.5.3 or later`;
  }
  if (major < 3 || (major === 3 && minor < 4)) {
    return `etcd ${version} is too old: 3.4 or later is required`;
  }
  return undefined;
}

/** The first patch that handles read-only transactions safely, for each affected release line. */
const READS_TOGETHER_SINCE: Readonly<Record<string, number>> = { "3.4": 23, "3.5": 7 };

/**
 * Whether a server may be sent read-only transactions. Earlier ones can crash if the client does
 * not wait for the answer (etcd's issues 14110 and 14891), and treat such transactions as writes
 * when they are full.
 */
export function readsTogether(version: string): boolean {
  const parsed = parseVersion(version);
  return parsed !== undefined && parsed.patch >= (READS_TOGETHER_SINCE[parsed.line] ?? 0);
}

function parseVersion(
  version: string,
): { line: string; major: number; minor: number; patch: number } | undefined {
  const match = /^(\d+)\.(\d+)\.(\d+)/.exec(version);
  if (match === null) return undefined;
  const [, major, minor, patch] = match;
  return {
    line: `${major}.${minor}`,
    major: Number(major),
    minor: Number(minor),
    patch: Number(patch),
  };
}
