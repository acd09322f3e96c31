/**
 * Measures CPU usage, to decide whether a host has spare capacity for idle tasks. {@link readCpu}
 * reads the kernel's cumulative counters, and {@link cpuBetween} turns two readings into shares.
 *
 * A process is limited both by the processors that it may run on and by the CPU quotas of its
 * cgroups. The usage of each is computed, and the highest counts.
 *
 * Idle tasks must not be stopped because of their own load. So while they run, the usage of this
 * process and its children is subtracted, which leaves the usage of *others*. If the processors are
 * saturated, the others may be getting only half of what they want, because they compete with this
 * process. Their usage then counts double.
 */
import { cpus } from "node:os";
import type { Cgroups } from "./cgroups.ts";
import { numberIn, numberNamed, type ReadText } from "./read-text.ts";

/** Counters at one moment, in milliseconds of processor time. */
export interface CpuCounters {
  /** Time of the reading on the monotonic clock. */
  readonly at: number;
  /** All processors that this process may run on. */
  readonly host: { readonly busy: number; readonly total: number };
  /** Each cgroup with a quota, by its directory. */
  readonly quotas: ReadonlyMap<string, { readonly used: number; readonly processors: number }>;
  /** This process and its children. */
  readonly own: number;
}

/** Shares of what this process may use, 0 to 1. */
export interface CpuShares {
  readonly used: number;
  /** The share that others want. */
  readonly others: number;
}

/** If less than this share is unused, the processors count as saturated. */
const LEFT_MIN = 0.05;
/** The unit of the times in `/proc/stat`. */
const TICK_MS = 10;

/** The usage between two readings; `exceptOwn` subtracts this process and its children. */
export function cpuBetween(before: CpuCounters, now: CpuCounters, exceptOwn: boolean): CpuShares {
  const own = exceptOwn ? Math.max(0, now.own - before.own) : 0;
  const host = sharesOf(now.host.busy - before.host.busy, now.host.total - before.host.total, own);
  const all = [host];
  for (const [directory, quota] of now.quotas) {
    const used = quota.used - (before.quotas.get(directory)?.used ?? quota.used);
    all.push(sharesOf(used, (now.at - before.at) * quota.processors, own));
  }
  return {
    used: Math.max(...all.map(({ used }) => used)),
    others: Math.max(...all.map(({ others }) => others)),
  };
}

function sharesOf(busy: number, total: number, own: number): CpuShares {
  if (total <= 0) return { used: 0, others: 0 };
  const used = clampShare(busy / total);
  const others = clampShare(used - own / total);
  const contended = own > 0 && 1 - used < LEFT_MIN;
  return { used, others: contended ? clampShare(2 * others) : others };
}

function clampShare(share: number): number {
  return Math.max(0, Math.min(1, share));
}

/** Reads the counters of the host and of the cgroups. */
export function readCpu(
  read: ReadText,
  cgroups: Cgroups,
  { at, own }: Pick<CpuCounters, "at" | "own">,
): CpuCounters {
  return { at, own, host: hostTimes(read), quotas: readQuotas(read, cgroups) };
}

function hostTimes(read: ReadText): CpuCounters["host"] {
  const stat = read("/proc/stat");
  if (stat === undefined) return timesOf(cpus().map(({ times }) => times));
  const times = new Map(
    [...stat.matchAll(/^cpu(\d+) (.+)$/gm)].map(([, number, all = ""]) => [Number(number), all]),
  );
  const allowed = allowedProcessors(read("/proc/self/status"));
  // Normally only the allowed processors are counted. But lxcfs shows a container just its own
  // processors, and may renumber them from 0. So if an allowed one is not listed, all are counted.
  const sameNumbers = allowed !== undefined && [...allowed].every((each) => times.has(each));
  let busy = 0;
  let total = 0;
  for (const [number, line] of times) {
    if (sameNumbers && !allowed.has(number)) continue;
    // The columns are user nice system idle iowait irq softirq steal; guest time is part of user
    // and nice.
    const ticks = line.split(" ").slice(0, 8).map(Number);
    const all = ticks.reduce((sum, each) => sum + each, 0);
    total += all * TICK_MS;
    busy += (all - (ticks[3] ?? 0) - (ticks[4] ?? 0)) * TICK_MS;
  }
  return { busy, total };
}

function timesOf(processors: readonly { readonly [kind: string]: number }[]): CpuCounters["host"] {
  const all = processors.flatMap((times) => Object.values(times));
  const total = all.reduce((sum, each) => sum + each, 0);
  const idle = processors.reduce((sum, times) => sum + (times.idle ?? 0), 0);
  return { busy: total - idle, total };
}

/** Parses `Cpus_allowed_list: 0-3,8`; `undefined` if the line is missing. */
export function allowedProcessors(status: string | undefined): Set<number> | undefined {
  const list = /^Cpus_allowed_list:\s*(\S+)$/m.exec(status ?? "")?.[1];
  if (list === undefined) return undefined;
  const numbers = list.split(",").flatMap((range) => {
    const [first = 0, last = first] = range.split("-").map(Number);
    return Array.from({ length: last - first + 1 }, (_, index) => first + index);
  });
  return new Set(numbers);
}

function readQuotas(read: ReadText, { cpu, cpuacct }: Cgroups): CpuCounters["quotas"] {
  const quotas = new Map<string, { used: number; processors: number }>();
  for (const [index, directory] of (cpu?.directories ?? []).entries()) {
    const quota =
      cpu?.version === 1
        ? quotaV1(read, directory, cpuacct?.directories[index])
        : quotaV2(read, directory);
    if (quota) quotas.set(directory, quota);
  }
  return quotas;
}

/** Version 1: quota and usage (in nanoseconds) may be in different hierarchies. */
function quotaV1(read: ReadText, directory: string, usage: string | undefined) {
  const quota = numberIn(read(`${directory}/cpu.cfs_quota_us`));
  const period = numberIn(read(`${directory}/cpu.cfs_period_us`));
  if (quota === undefined || quota <= 0 || !period || usage === undefined) return undefined;
  const used = numberIn(read(`${usage}/cpuacct.usage`));
  return used === undefined ? undefined : { used: used / 1e6, processors: quota / period };
}

/** Version 2: `max 100000` means no quota, `150000 100000` one and a half processors. */
function quotaV2(read: ReadText, directory: string) {
  const [quota, period] = (read(`${directory}/cpu.max`) ?? "max").split(" ").map(Number);
  if (!quota || !period) return undefined;
  const used = numberNamed("usage_usec", read(`${directory}/cpu.stat`));
  return used === undefined ? undefined : { used: used / 1e3, processors: quota / period };
}
