/**
 * Measures how much other processes wait for disks, to decide whether a host has spare capacity for
 * idle tasks.
 *
 * Linux's pressure stall information gives the time in which some process waited for I/O, for the
 * host and for each version 2 cgroup. Normally the highest of these values is the result, so a
 * container that has used up its own I/O quota counts as busy too.
 *
 * While idle tasks run, their own waiting must not count, or they would be stopped by their own
 * load. The kernel does not say who waited, so that is estimated: the host's waiting time is split
 * in proportion to the bytes that this process (with its children) and all others have read and
 * written. The others' share is doubled, because they may get only half of what they want while
 * competing with this process. Cgroups are ignored then, since mostly the idle tasks wait there.
 *
 * A process's counter includes a write at once, but the host's counter only when it reaches the
 * disk. The difference is carried over to later samples, so that it is not attributed to others.
 */
import type { Cgroups } from "./cgroups.ts";
import { numberIn, numberNamed, type ReadText } from "./read-text.ts";

const HOST_PRESSURE_FILE = "/proc/pressure/io";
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
  /** What the last call of {@link sample} would have returned without `own`. */
  waitOfAll: number | undefined;
  readonly #read: ReadText;
  readonly #files: readonly string[];
  #last: Sample;
  /** KiB written by idle tasks that have not reached a disk yet. */
  #ownUnwrittenKib = 0;

  /** `at`: the current monotonic time. */
  constructor(read: ReadText, { io }: Cgroups, at: number) {
    this.#read = read;
    this.#files = [
      HOST_PRESSURE_FILE,
      ...(io?.directories ?? []).map((each) => `${each}/io.pressure`),
    ];
    this.#last = this.#readCounters(at, undefined);
  }

  /**
   * The share of the time since the last call in which others waited, 0 to 1; `undefined` if the
   * kernel does not tell. `own`: processes to leave out; without it, everybody counts.
   */
  sample(at: number, own?: readonly number[]): number | undefined {
    const before = this.#last;
    const now = this.#readCounters(at, own);
    this.#last = now;
    this.waitOfAll = undefined;
    if (now.waited.size === 0) return undefined;
    const waited = (file: string) => {
      const ms = now.waited.get(file) ?? 0;
      return clampShare((ms - (before.waited.get(file) ?? ms)) / Math.max(1, at - before.at));
    };
    this.waitOfAll = Math.max(...[...now.waited.keys()].map(waited));
    if (own) return waited(HOST_PRESSURE_FILE) * this.#othersShare(before.moved, now.moved);
    this.#ownUnwrittenKib = 0;
    return this.waitOfAll;
  }

  #readCounters(at: number, own: readonly number[] | undefined): Sample {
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
  #othersShare(before: Moved | undefined, now: Moved | undefined): number {
    if (!before || !now) return 0;
    const all = now.all - before.all;
    const own = Math.max(0, now.own - before.own) + this.#ownUnwrittenKib;
    this.#ownUnwrittenKib = Math.min(Math.max(0, own - all), now.pending);
    return all > 0 ? clampShare((2 * (all - own)) / all) : 0;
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

function clampShare(share: number): number {
  return Math.max(0, Math.min(1, share));
}
