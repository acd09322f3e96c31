/**
 * What processes cost, as Linux counts it under /proc and /sys. A tree of processes is a root and
 * all its descendants; those that have ended are in the counts of their parents.
 */
import { readdirSync, readFileSync } from "node:fs";
import { readFile, stat, writeFile } from "node:fs/promises";

/** Ticks of `/proc/PID/stat` in a second: fixed for programs, whatever the kernel ticks with. */
const TICKS_PER_SECOND = 100;

/** In the `stat` of a block device. */
const SECTORS_WRITTEN_AT = 6;
const SECTOR_BYTES = 512;

const READINGS_MAX = 5;

interface Process {
  readonly pid: number;
  readonly parent: number;
  /** Of all its threads, also those that have ended. */
  readonly ticks: number;
  /** Of its children that have ended. */
  readonly childTicks: number;
}

/**
 * The CPU time that the trees with these roots have used up to now, in seconds. It is synchronous,
 * so that on a busy core it belongs to the same moment as a count of tasks that is read with it.
 */
export function cpuSecondsOf(roots: readonly number[]): number {
  for (let reading = 1; ; reading += 1) {
    const tree = treesOf(roots, processes());
    const seconds = sum(tree.map(secondsOf));
    // A child that ended meanwhile may have been counted twice, or not at all.
    const steady = tree.every(({ pid, childTicks }) => statOf(pid)?.childTicks === childTicks);
    if (steady || reading === READINGS_MAX) return seconds;
  }
}

/** By process: the seconds of its threads that have ended, as far as the readings have shown. */
const endedSeconds = new Map<number, number>();

/**
 * The scheduler counts nanoseconds, but only for threads that live. Ticks include the others, but
 * are rounded down, so the largest difference that was seen is the best estimate of those.
 */
function secondsOf({ pid, ticks, childTicks }: Process): number {
  const nanoseconds = idsIn(`/proc/${pid}/task`).map((thread) =>
    Number(textOf(`/proc/${pid}/task/${thread}/schedstat`).split(" ")[0]),
  );
  const living = sum(nanoseconds) / 1e9;
  const ended = Math.max(endedSeconds.get(pid) ?? 0, ticks / TICKS_PER_SECOND - living);
  endedSeconds.set(pid, ended);
  return living + ended + childTicks / TICKS_PER_SECOND;
}

/**
 * What the disk that holds `path` was given to write up to now, by whoever; `undefined` where that
 * is no disk. The counts of processes will not do: where Linux keeps files in large pieces, it
 * counts a piece of up to 2 MiB as written for each byte that changes in it.
 */
export async function diskWrittenBytes(path: string): Promise<number | undefined> {
  const { dev } = await stat(path);
  const [major, minor] = [(dev >> 8) & 0xfff, (dev & 0xff) | ((dev >> 12) & 0xfff00)];
  const text = await readFile(`/sys/dev/block/${major}:${minor}/stat`, "utf8").catch(() => "");
  const sectors = text.trim().split(/\s+/)[SECTORS_WRITTEN_AT];
  return sectors === undefined ? undefined : Number(sectors) * SECTOR_BYTES;
}

/**
 * The largest resident memory of each process that lives, summed up. Memory that processes share is
 * counted once for each, which makes servers of many processes look larger than they are.
 */
export async function peakBytes(roots: readonly number[]): Promise<number> {
  const tree = treesOf(roots, processes());
  const peaks = await Promise.all(
    tree.map(async ({ pid }) => {
      const text = await readFile(`/proc/${pid}/status`, "utf8").catch(() => "");
      return Number(/^VmHWM:\s+(\d+) kB/m.exec(text)?.[1] ?? 0) * 1_024;
    }),
  );
  return sum(peaks);
}

/** Lets {@link peakBytes} begin again. */
export async function resetPeaks(roots: readonly number[]): Promise<void> {
  const tree = treesOf(roots, processes());
  await Promise.all(tree.map(({ pid }) => writeFile(`/proc/${pid}/clear_refs`, "5").catch(ignore)));
}

/** A process that has ended meanwhile, or is not ours, keeps its peak. */
function ignore(): void {}

function processes(): readonly Process[] {
  return idsIn("/proc").flatMap((pid) => statOf(pid) ?? []);
}

function statOf(pid: number): Process | undefined {
  const text = textOf(`/proc/${pid}/stat`);
  // The name of the program is in parentheses and may hold anything.
  const [, parent, ...rest] = text.slice(text.lastIndexOf(")") + 2).split(" ");
  if (parent === undefined) return undefined;
  // utime, stime, cutime, cstime
  const times = rest.slice(9, 13).map(Number);
  const [ticks, childTicks] = [sum(times.slice(0, 2)), sum(times.slice(2))];
  return { pid, parent: Number(parent), ticks, childTicks };
}

/** The processes or threads in a folder of /proc; none if it is gone. */
function idsIn(folder: string): readonly number[] {
  try {
    return readdirSync(folder).map(Number).filter(Number.isInteger);
  } catch {
    return [];
  }
}

/** The text of a file; empty if it is missing, as in /proc when its process or thread is gone. */
export function textOf(path: string): string {
  try {
    return readFileSync(path, "utf8");
  } catch {
    return "";
  }
}

function treesOf(roots: readonly number[], all: readonly Process[]): readonly Process[] {
  const wanted = new Set(roots);
  for (let grown = true; grown;) {
    const children = all.filter(({ pid, parent }) => wanted.has(parent) && !wanted.has(pid));
    for (const { pid } of children) wanted.add(pid);
    grown = children.length > 0;
  }
  return all.filter(({ pid }) => wanted.has(pid));
}

function sum(values: readonly number[]): number {
  return values.reduce((total, value) => total + value, 0);
}
