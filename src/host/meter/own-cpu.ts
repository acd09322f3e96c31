/**
 * Measures the CPU time of this process and all its descendants. The host's meter subtracts it
 * while idle tasks run, so that they are not stopped because of their own load.
 */
import { readdirSync } from "node:fs";
import { unlessThrows } from "../../base/unless-throws.ts";
import type { ReadText } from "./read-text.ts";

/** The search for children is skipped if there are more processes than this. */
const PROCESSES_MAX = 10_000;
const TICK_MS = 10;

/** The contents of `/proc/{pid}/stat` that matter here. */
export interface ProcessTimes {
  readonly parent: number;
  /** Milliseconds of processor time. */
  readonly own: number;
  /** Processor time of exited children that the process has waited for. */
  readonly children: number;
}

/** Parses `/proc/{pid}/stat`. The program's name in it may contain spaces and parentheses. */
export function parseProcess(stat: string | undefined): ProcessTimes | undefined {
  const afterName = stat?.slice(stat.lastIndexOf(")") + 2);
  const [, parent, ...rest] = afterName?.split(" ").map(Number) ?? [];
  // These are the fields 14 to 17 in proc(5): utime, stime, cutime and cstime.
  const [user, system, childrenUser, childrenSystem] = rest.slice(9, 13);
  if (parent === undefined || childrenSystem === undefined) return undefined;
  const ticks = (user ?? 0) + (system ?? 0);
  return {
    parent,
    own: ticks * TICK_MS,
    children: ((childrenUser ?? 0) + childrenSystem) * TICK_MS,
  };
}

/**
 * Milliseconds of processor time used by this process, its ended children, and `children`. Children
 * are not counted if the system does not report them.
 */
export function ownCpuMs(read: ReadText, children: Children | undefined): number {
  const { user, system } = process.cpuUsage();
  const ended = parseProcess(read("/proc/self/stat"))?.children ?? 0;
  return (user + system) / 1e3 + ended + (children?.cpuMs() ?? 0);
}

/**
 * Finds the running descendants of this process, and adds up their CPU time.
 *
 * `/proc` gives each process's parent, so the first search has to read all processes. Later
 * searches read only new processes and known descendants. An unrelated process is never read again.
 * That assumes that its id is not reused between two searches, so they must be about a second apart
 * at most.
 */
export class Children {
  readonly #read: ReadText;
  readonly #list: () => readonly number[];
  /** All processes of the last search, and whether each one is ours. */
  #ours: ReadonlyMap<number, boolean> = new Map();

  constructor(read: ReadText, list: () => readonly number[] = listProcesses) {
    this.#read = read;
    this.#list = list;
  }

  /** This process and its descendants, as of the last search. */
  get family(): readonly number[] {
    const ours = [...this.#ours].flatMap(([pid, isOurs]) => (isOurs ? pid : []));
    return ours.length > 0 ? ours : [process.pid];
  }

  /** Their milliseconds of processor time, including those of their ended children. */
  cpuMs(): number {
    const processes = this.#list();
    if (processes.length > PROCESSES_MAX) return 0;
    const ours = new Map([[process.pid, true]]);
    const times = new Map<number, ProcessTimes>();
    for (const pid of processes) {
      const known = this.#ours.get(pid);
      if (known !== undefined) ours.set(pid, known);
      const found = known === false ? undefined : parseProcess(this.#read(`/proc/${pid}/stat`));
      if (found && pid !== process.pid) times.set(pid, found);
    }
    const isOurs = (pid: number): boolean => {
      const known = ours.get(pid);
      if (known !== undefined) return known;
      // Prevents an endless loop: the list may change while it is read.
      ours.set(pid, false);
      const parent = times.get(pid)?.parent;
      const found = parent !== undefined && isOurs(parent);
      ours.set(pid, found);
      return found;
    };
    let sum = 0;
    for (const [pid, { own, children }] of times) if (isOurs(pid)) sum += own + children;
    this.#ours = ours;
    return sum;
  }
}

function listProcesses(): readonly number[] {
  return unlessThrows(() => readdirSync("/proc").map(Number).filter(Number.isInteger)) ?? [];
}
