/**
 * How much others wait for disks, computed from the kernel's pressure stall information.
 *
 * The kernel measures the time in which somebody had to wait for a disk, on the whole host and in
 * each cgroup of version 2. The higher value counts, so a container that has used up its own share
 * of the disks has no headroom either.
 *
 * The kernel does not measure who made whom wait. Idle work that reads has to wait for disks
 * itself, and must not keep stopping itself because of that. So while idle tasks run, the host's
 * waiting time is divided in proportion to the bytes read and written, and the part of this process
 * and its children is subtracted. The bytes of others count double, because they may want more than
 * they get, up to twice as much when half of all is ours. The cgroup of this process is ignored
 * then, because mostly the idle tasks wait there.
 *
 * Writes reach a disk later, and the kernel performs them. So as long as data of this process wait
 * to be written out, that much of the written data counts as its own.
 */
import type { Cgroups } from "./cgroups.ts";
import { numberIn, numberNamed, type ReadText } from "./read-text.ts";

const HOST = "/proc/pressure/io";
const KIB = 1_024;

/** KiB read and written since the host or the processes started. */
interface Moved {
  readonly all: number;
  readonly own: number;
  /** Data of the whole host that are not written out yet. */
  readonly pending: number;
}

interface Sample {
  readonly at: number;
  /** Milliseconds in which somebody waited, by the file that contains them. */
  readonly waited: ReadonlyMap<string, number>;
  readonly moved: Moved | undefined;
}

/** Measures from call to call how much others wait for disks. */
export class DiskMeter {
  readonly #read: ReadText;
  readonly #files: readonly string[];
  #last: Sample;
  /** KiB written by idle tasks that have not reached a disk yet. */
  #owed = 0;

  /** `at`: the current monotonic time. */
  constructor(read: ReadText, { io }: Cgroups, at: number) {
    this.#read = read;
    this.#files = [HOST, ...(io?.directories ?? []).map((each) => `${each}/io.pressure`)];
    this.#last = this.#take(at, undefined);
  }

  /**
   * The share of the time since the last call in which others waited, 0 to 1; `undefined` if the
   * kernel does not tell. `own`: processes to leave out; without it, everybody counts.
   */
  sample(at: number, own?: readonly number[]): number | undefined {
    const before = this.#last;
    const now = this.#take(at, own);
    this.#last = now;
    if (now.waited.size === 0) return undefined;
    const waited = (file: string) => {
      const ms = now.waited.get(file) ?? 0;
      return within((ms - (before.waited.get(file) ?? ms)) / Math.max(1, at - before.at));
    };
    if (own) return waited(HOST) * this.#othersPart(before.moved, now.moved);
    this.#owed = 0;
    return Math.max(...[...now.waited.keys()].map(waited));
  }

  #take(at: number, own: readonly number[] | undefined): Sample {
    const waited = new Map<string, number>();
    for (const file of this.#files) {
      const micros = /^some .*\btotal=(\d+)$/m.exec(this.#read(file) ?? "")?.[1];
      if (micros !== undefined) waited.set(file, Number(micros) / 1e3);
    }
    return { at, waited, moved: own && waited.size > 0 ? this.#moved(own) : undefined };
  }

  #moved(own: readonly number[]): Moved | undefined {
    const stat = this.#read("/proc/vmstat");
    const read = numberNamed("pgpgin", stat);
    const written = numberNamed("pgpgout", stat);
    if (read === undefined || written === undefined) return undefined;
    const memory = this.#read("/proc/meminfo") ?? "";
    const pending = [...memory.matchAll(/^(?:Dirty|Writeback): *(\d+) kB$/gm)];
    return {
      all: read + written,
      own: own.reduce((sum, pid) => sum + movedBy(this.#read(`/proc/${pid}/io`)), 0),
      pending: pending.reduce((sum, [, kib]) => sum + (numberIn(kib) ?? 0), 0),
    };
  }

  /** The share of the waiting to attribute to others, 0 to 1; 0 until it is known. */
  #othersPart(before: Moved | undefined, now: Moved | undefined): number {
    if (!before || !now) return 0;
    const all = now.all - before.all;
    const own = Math.max(0, now.own - before.own) + this.#owed;
    this.#owed = Math.min(Math.max(0, own - all), now.pending);
    return all > 0 ? within((2 * (all - own)) / all) : 0;
  }
}

/** KiB moved by a process and its ended children, according to `/proc/{pid}/io`. */
function movedBy(io: string | undefined): number {
  const [read = 0, written = 0, cancelled = 0] = [
    numberNamed("read_bytes:", io),
    numberNamed("write_bytes:", io),
    numberNamed("cancelled_write_bytes:", io),
  ];
  return (read + written - cancelled) / KIB;
}

function within(share: number): number {
  return Math.max(0, Math.min(1, share));
}
