import { type CancelTimer, type Clock, isSystemClock } from "../../base/time/clock.ts";
import { type Cgroups, findCgroups } from "./cgroups.ts";
import { type CpuCounters, cpuBetween, readCpu } from "./cpu.ts";
import { DiskMeter } from "./disks.ts";
import { memoryFree } from "./memory.ts";
import { Children, ownCpuMs } from "./own-cpu.ts";
import { readKernelFile } from "./read-text.ts";

/** The state of a host between two samples. Shares are relative to what this process may use. */
export interface HostSample {
  /** 0 to 1. */
  readonly cpuUsed: number;
  /** The same without this process and its children, if those were to be left out. */
  readonly cpuOthers: number;
  /** 0 to 1, at the end of the interval. */
  readonly memoryFree: number;
  /** The longest delay of the event loop. */
  readonly eventLoopDelayMs: number;
  /**
   * The share of the time in which others waited for disks, or anybody if nobody was left out.
   * Absent if the system does not tell.
   */
  readonly diskWait?: number | undefined;
}

/** Measures the host between samples. */
export interface HostMeter {
  /** Measures the time since the last sample. */
  sample(exceptOwn: boolean): HostSample;
  close(): void;
}

const POLL_MS = 100;
/** After this many quiet samples in a row the event loop is not measured until it is busy again. */
const QUIET_SAMPLES = 10;
/** The event loop is quiet if it was busy for less than this between two samples. */
const BUSY_MS = 25;

const AT_REST: HostSample = {
  cpuUsed: 0,
  cpuOthers: 0,
  memoryFree: 1,
  eventLoopDelayMs: 0,
  diskWait: 0,
};

/**
 * Starts to measure the host. On any other than the real clock there is nothing to measure, because
 * load is work per time, so the host then counts as unused.
 *
 * The lateness of a timer replaces Node's `monitorEventLoopDelay`, whose resets forget a delay that
 * has begun but not ended.
 */
export function openHostMeter(clock: Clock): HostMeter {
  if (!isSystemClock(clock)) return { sample: () => AT_REST, close: () => {} };
  const cgroups = ownCgroups();
  // Exists only while needed, because finding the children is the most expensive part.
  let children: Children | undefined;
  const cpuNow = (exceptOwn: boolean): CpuCounters => {
    children = exceptOwn ? (children ?? new Children(readKernelFile)) : undefined;
    const own = ownCpuMs(readKernelFile, children);
    return readCpu(readKernelFile, cgroups, { at: clock.monotonic(), own });
  };
  let last = cpuNow(false);
  const disks = new DiskMeter(readKernelFile, cgroups, last.at);
  const lateness = new Lateness(clock);
  return {
    sample: (exceptOwn) => {
      const before = last;
      last = cpuNow(exceptOwn);
      const { used, others } = cpuBetween(before, last, exceptOwn);
      return {
        cpuUsed: used,
        cpuOthers: others,
        memoryFree: memoryFree(readKernelFile, cgroups),
        eventLoopDelayMs: lateness.take(),
        diskWait: disks.sample(last.at, children?.family),
      };
    },
    close: () => lateness.stop(),
  };
}

function ownCgroups(): Cgroups {
  return findCgroups(
    readKernelFile("/proc/self/cgroup") ?? "",
    readKernelFile("/proc/self/mountinfo") ?? "",
  );
}

/**
 * Measures how late a repeating timer fires. It rests once the event loop has been quiet for some
 * time, because waking an otherwise idle process is the main cost. A loop can be late without being
 * busy only if it waits for a processor, which the CPU meter shows.
 */
class Lateness {
  readonly #clock: Clock;
  // Bun lacks this function.
  #utilization = performance.eventLoopUtilization?.();
  #quietSamples = 0;
  #worst = 0;
  /** Time at which the timer should fire; `undefined` while it rests. */
  #due: number | undefined;
  #cancel: CancelTimer = () => {};

  constructor(clock: Clock) {
    this.#clock = clock;
    this.#arm();
  }

  /** The longest delay since the last call. */
  take(): number {
    const late = Math.max(this.#worst, this.#overdue());
    this.#worst = 0;
    this.#quietSamples = this.#busyMs() < BUSY_MS ? this.#quietSamples + 1 : 0;
    if (this.#quietSamples >= QUIET_SAMPLES) this.stop();
    else if (this.#due === undefined) this.#arm();
    return late;
  }

  stop(): void {
    this.#cancel();
    this.#due = undefined;
  }

  /** For how long the event loop was busy since the last call. If that is unknown, it was. */
  #busyMs(): number {
    const before = this.#utilization;
    if (before === undefined) return BUSY_MS;
    this.#utilization = performance.eventLoopUtilization();
    return performance.eventLoopUtilization(this.#utilization, before).active;
  }

  #overdue(): number {
    return this.#due === undefined ? 0 : Math.max(0, this.#clock.monotonic() - this.#due);
  }

  #arm(): void {
    this.#due = this.#clock.monotonic() + POLL_MS;
    this.#cancel = this.#clock.after(POLL_MS, () => {
      this.#worst = Math.max(this.#worst, this.#overdue());
      this.#arm();
    });
  }
}
