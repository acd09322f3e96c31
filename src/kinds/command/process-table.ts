/**
 * Finds the processes of a POSIX session. No system call lists or signals them, so this reads
 * `/proc`, on Linux only.
 */
import { closeSync, openSync, readdirSync, readlinkSync, readSync } from "node:fs";
import { nextTurn, unfakedClock } from "../../base/time/clock.ts";
import { unlessThrows } from "../../base/unless-throws.ts";

/** A process that has not exited. */
export interface LiveProcess {
  readonly pid: number;
  readonly group: number;
  readonly session: number;
  /** `forking`: it runs, and has not called `exec` yet. Absent: it sleeps. */
  readonly activity?: "running" | "forking";
}

/**
 * Whether `/proc` lists this process's fellow processes. It is false outside of Linux, and if
 * `/proc` belongs to another PID namespace, in which the same ids mean other processes.
 */
export const HAS_PROCESS_TABLE: boolean = process.platform === "linux" && showsThisProcess();

const PROCESSES_PER_TURN = 256;
const LISTINGS_MAX = 4;
/** The kernel's flag for a process that has forked but not yet called `exec`. */
const PF_FORKNOEXEC = 0x40;
const buffer = Buffer.alloc(1_024);

/** Scans run one at a time. `nextScan` has not started yet, so new callers can still share it. */
let lastScan: Promise<unknown> = Promise.resolve();
let nextScan: Promise<readonly LiveProcess[] | undefined> | undefined;

/**
 * The live processes of a session, read after this call; `undefined` if they cannot be listed.
 * Concurrent callers share one scan.
 */
export async function processesOf(session: number): Promise<readonly LiveProcess[] | undefined> {
  if (!HAS_PROCESS_TABLE) return undefined;
  nextScan ??= lastScan.then(async () => {
    await nextTurn(unfakedClock);
    nextScan = undefined;
    return scan().catch(() => undefined);
  });
  lastScan = nextScan;
  return (await nextScan)?.filter((each) => each.session === session);
}

/**
 * Whether a session has a live process among the newest ones. Unlike {@link processesOf}, this
 * answers at once, but misses processes on a busy host or after the ids have wrapped around.
 */
export function hasRecentProcess(session: number): boolean {
  if (!HAS_PROCESS_TABLE) return false;
  try {
    const newer = readdirSync("/proc").filter((name) => Number(name) > session);
    return newer.slice(-PROCESSES_PER_TURN).some((pid) => readProcess(pid)?.session === session);
  } catch {
    return false;
  }
}

/** Identifies the pipe that a process has at a descriptor; `undefined` for anything else. */
export function pipeAt(pid: number, fd: number): string | undefined {
  try {
    const target = readlinkSync(`/proc/${pid}/fd/${fd}`);
    return target.startsWith("pipe:") ? target : undefined;
  } catch {
    return undefined;
  }
}

async function scan(): Promise<readonly LiveProcess[]> {
  const seen = new Set<string>();
  const found: LiveProcess[] = [];
  // A process may fork and exit between the listing and the read, so the listing is repeated.
  for (let listing = 0; listing < LISTINGS_MAX; listing += 1) {
    const names = readdirSync("/proc").filter((name) => /^\d/.test(name) && !seen.has(name));
    if (names.length === 0) break;
    // The newest are the most likely to matter.
    for (const name of names.reverse()) {
      const live = readProcess(name);
      if (live) found.push(live);
      if (seen.add(name).size % PROCESSES_PER_TURN === 0) await nextTurn(unfakedClock);
    }
  }
  return found;
}

function readProcess(pid: string): LiveProcess | undefined {
  let file: number | undefined;
  try {
    file = openSync(`/proc/${pid}/stat`, "r");
    const text = buffer.toString("latin1", 0, readSync(file, buffer));
    // The name, in parentheses, may contain any character.
    const fields = text.slice(text.lastIndexOf(")") + 2).split(" ", 18);
    const [state = "", , group, session] = fields;
    // Z and X mean exited. But a process whose main thread has exited shows as Z while its other
    // threads run, so the number of threads (index 17) is checked too.
    if ("ZX".includes(state) && !(Number(fields[17]) > 1)) return undefined;
    const ids = { pid: Number(pid), group: Number(group), session: Number(session) };
    // R is running, and D is waiting for a device. Index 6 holds the flags.
    if (!"RD".includes(state)) return ids;
    return { ...ids, activity: Number(fields[6]) & PF_FORKNOEXEC ? "forking" : "running" };
  } catch {
    // It has exited, or is hidden from this user.
    return undefined;
  } finally {
    if (file !== undefined) closeSync(file);
  }
}

function showsThisProcess(): boolean {
  return unlessThrows(() => readlinkSync("/proc/self") === `${process.pid}`) ?? false;
}
