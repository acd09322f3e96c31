/**
 * Measures free memory, of the host and within the limits of this process's cgroups, to decide
 * whether there is spare capacity for idle tasks.
 */
import { freemem, totalmem } from "node:os";
import type { CgroupPath, Cgroups } from "./cgroups.ts";
import { numberIn, numberNamed, type ReadText } from "./read-text.ts";

const KIB = 1_024;

interface MemoryFiles {
  readonly bounds: readonly string[];
  readonly used: string;
  /** Memory that the kernel frees on demand. */
  readonly reclaimable: readonly string[];
}

/**
 * The file names for each cgroup version. All of the page cache counts as free, including "active"
 * files, as in the host's `MemAvailable`. Kubernetes' working set counts active files as used.
 */
const FILES: Readonly<Record<CgroupPath["version"], MemoryFiles>> = {
  1: {
    bounds: ["memory.limit_in_bytes"],
    used: "memory.usage_in_bytes",
    reclaimable: ["total_inactive_file", "total_active_file"],
  },
  // Memory above memory.high is not free either, because the kernel throttles a process there.
  2: {
    bounds: ["memory.max", "memory.high"],
    used: "memory.current",
    reclaimable: ["inactive_file", "active_file", "slab_reclaimable"],
  },
};

/**
 * The share of free memory, 0 to 1: of the host, or of the process's limit if less of that is free.
 * Files that the kernel can drop count as free.
 */
export function memoryFree(read: ReadText, { memory }: Cgroups): number {
  const host = hostMemory(read);
  const shares = (memory?.directories ?? []).map((directory) =>
    freeIn(read, directory, FILES[memory?.version ?? 2], host.total),
  );
  return Math.max(0, Math.min(1, host.free / host.total, ...shares));
}

function hostMemory(read: ReadText): { free: number; total: number } {
  const lines = read("/proc/meminfo")
    ?.replaceAll(":", " ")
    .replace(/ +/g, " ")
    .replaceAll(" kB", "");
  const total = numberNamed("MemTotal", lines);
  const free = numberNamed("MemAvailable", lines);
  if (total !== undefined && free !== undefined) return { free: free * KIB, total: total * KIB };
  // On macOS, `freemem()` counts the file cache as used and so is always low, which would block
  // idle tasks forever. All memory is reported as free there.
  return { free: process.platform === "darwin" ? totalmem() : freemem(), total: totalmem() };
}

/** The free share of one cgroup's limit. It is 1 if there is no limit below the host's `total`. */
function freeIn(read: ReadText, directory: string, files: MemoryFiles, total: number): number {
  const bounds = files.bounds.map((name) => numberIn(read(`${directory}/${name}`)));
  const bound = Math.min(...bounds.map((each) => each ?? Number.POSITIVE_INFINITY));
  const used = bound < total ? numberIn(read(`${directory}/${files.used}`)) : undefined;
  if (used === undefined || bound <= 0) return 1;
  const stat = read(`${directory}/memory.stat`);
  const sizes = files.reclaimable.map((name) => numberNamed(name, stat) ?? 0);
  const reclaimable = sizes.reduce((sum, size) => sum + size, 0);
  return (bound - Math.max(0, used - reclaimable)) / bound;
}
