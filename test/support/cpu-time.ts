import { readdirSync, readFileSync } from "node:fs";

/** Linux reports CPU time in hundredths of a second, whatever its timer's frequency. */
const TICKS_PER_SECOND = 100;

interface Usage {
  readonly pid: number;
  readonly parent: number;
  /** Includes the children that have ended. */
  readonly ticks: number;
}

/** The CPU seconds of this process and of all servers and programs that it has started. */
export function cpuSecondsWithChildren(): number {
  const all = readdirSync("/proc")
    .filter((name) => /^\d+$/.test(name))
    .flatMap(usageOf);
  const family = all.filter(({ pid }) => pid === process.pid);
  for (const { pid } of family) family.push(...all.filter(({ parent }) => parent === pid));
  return family.reduce((sum, { ticks }) => sum + ticks, 0) / TICKS_PER_SECOND;
}

/** Empty if the process has ended meanwhile. `man 5 proc` lists the fields. */
function usageOf(pid: string): Usage[] {
  let stat: string;
  try {
    stat = readFileSync(`/proc/${pid}/stat`, "utf8");
  } catch {
    return [];
  }
  const afterName = stat.slice(stat.lastIndexOf(")") + 2);
  const fields = afterName.split(" ").map(Number);
  const ticks = fields.slice(11, 15).reduce((sum, each) => sum + each);
  return [{ pid: Number(pid), parent: fields[1] ?? 0, ticks }];
}
