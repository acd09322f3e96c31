/**
 * Finds the cgroups of this process, whose files hold its limits and its usage.
 *
 * A process is in one cgroup of each hierarchy: version 2 has a single hierarchy, version 1 one for
 * each group of controllers, and a host may have both. A limit applies to a cgroup and everything
 * below it, so parent cgroups count, too, as far as they are visible: inside a container its own
 * cgroup is often the root of the mount.
 */
import { posix } from "node:path";

/** The cgroups that limit one controller, from the process's own upwards. */
export interface CgroupPath {
  readonly version: 1 | 2;
  readonly directories: readonly string[];
}

/** The cgroups of this process by controller; `undefined` where nothing is mounted. */
export interface Cgroups {
  readonly cpu: CgroupPath | undefined;
  /** Where version 1 counts usage; its directories correspond to those of `cpu`. */
  readonly cpuacct: CgroupPath | undefined;
  readonly memory: CgroupPath | undefined;
  /** Only for version 2, which has pressure information. */
  readonly io: CgroupPath | undefined;
}

const DEPTH_MAX = 32;

interface Mount {
  readonly version: 1 | 2;
  readonly root: string;
  readonly point: string;
  readonly controllers: readonly string[];
}

/** Takes the contents of `/proc/self/cgroup` (`membership`) and `/proc/self/mountinfo`. */
export function findCgroups(membership: string, mountinfo: string): Cgroups {
  const mounts = mountinfo.split("\n").flatMap(parseMount);
  const paths = new Map(membership.split("\n").flatMap(parseMembership));
  const pathOf = (controller: string): CgroupPath | undefined => {
    const first = mounts.find((each) => each.controllers.includes(controller));
    const mount = first ?? mounts.find(({ version }) => version === 2);
    const path = paths.get(mount?.version === 1 ? controller : "");
    if (!mount || path === undefined) return undefined;
    return { version: mount.version, directories: directoriesOf(mount, path) };
  };
  const [cpu, cpuacct, memory] = [pathOf("cpu"), pathOf("cpuacct"), pathOf("memory")];
  // Version 1 calls this controller "blkio", so "io" finds only the version 2 hierarchy.
  return { cpu, cpuacct, memory, io: pathOf("io") };
}

/** Parses `4:cpu,cpuacct:/path` into a pair per controller. `0::/path` (v2) has the name `""`. */
function parseMembership(line: string): [string, string][] {
  const match = /^\d+:([^:]*):(\/.*)$/.exec(line);
  if (!match) return [];
  const path = match[2] as string;
  return (match[1] as string).split(",").map((controller) => [controller, path]);
}

function parseMount(line: string): Mount[] {
  const [before = "", after = ""] = line.split(" - ");
  const [type, , options = ""] = after.split(" ");
  const [, , , root = "/", point] = before.split(" ").map(unescaped);
  if (point === undefined) return [];
  if (type === "cgroup2") return [{ version: 2, root, point, controllers: [] }];
  if (type === "cgroup") return [{ version: 1, root, point, controllers: options.split(",") }];
  return [];
}

/** `mountinfo` escapes spaces and similar characters as octal numbers. */
function unescaped(text: string): string {
  return text.replace(/\\([0-7]{3})/g, (_, octal) =>
    String.fromCharCode(Number.parseInt(octal, 8)),
  );
}

/** The directory of a cgroup and its parents, up to the mount point of the hierarchy. */
function directoriesOf({ root, point }: Mount, path: string): string[] {
  // `root` is the cgroup mounted at `point`. In a container without a cgroup namespace, `path` is
  // the full path on the host and starts with `root`, which is removed. A `path` outside of `root`
  // gives only the mount point. Segments `..` are dropped, so that no result is outside the mount.
  const inside = path === root || root === "/" ? "" : `${root}/`;
  const relative = path.startsWith(inside)
    ? path.slice(path === root ? path.length : inside.length)
    : "";
  const parts = relative.split("/").filter((part) => part !== "" && part !== "..");
  const depths = Math.min(parts.length, DEPTH_MAX);
  return Array.from({ length: depths + 1 }, (_, up) =>
    posix.join(point, ...parts.slice(0, parts.length - up)),
  );
}
