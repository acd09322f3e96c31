/**
 * Samples the load of this host: CPU, free memory, waiting for disks, and the delay of the event
 * loop. The samples decide whether idle tasks may run. While such tasks run, the caller passes
 * `exceptOwn`, so that the load of this process and its children is left out.
 */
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
  /** Like `cpuUsed`, but without this process and its children if `exceptOwn` was set. */
  readonly cpuOthers: number;
  /** 0 to 1, at the end of the interval. */
  readonly memoryFree: number;
  /** The longest delay of the event loop. */
  readonly eventLoopDelayMs: number;
  /**
   * The share of the time in which processes waited for disks; with `exceptOwn`, only other
   * processes. Absent if the system does not report it.
   */
  readonly diskWait?: number | undefined;
  /** Like `diskWait`, but always with this process and its children. */
  readonly diskWaitAll?: number | undefined;
}

/** What a sample that was taken with `exceptOwn` would have been without it. */
export function withOwnLoad(sample: HostSample): HostSample {
  return { ...sample, cpuOthers: sample.cpuUsed, diskWait: sample.diskWaitAll };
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

const UNUSED_HOST: HostSample = {
  cpuUsed: 0,
  cpuOthers: 0,
  memoryFree: 1,
  eventLoopDelayMs: 0,
  diskWait: 0,
};

/**
 * Starts to measure the host. With a fake clock, as in tests, usage per time has no meaning, so the
 * meter then reports an unused host.
 *
 * The event loop's delay is measured by how late a timer fires. Node's `monitorEventLoopDelay` is
 * not used, because resetting it loses a delay that is still in progress.
 */
export function openHostMeter(clock: Clock): HostMeter {
  if (!isSystemClock(clock)) return { sample: () => UNUSED_HOST, close: () => {} };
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
        diskWaitAll: disks.waitOfAll,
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
 * Measures the event loop's delay by how late a repeating timer fires. The timer is stopped while
 * the loop is quiet, because waking an idle process is the main cost of measuring. A quiet loop can
 * only be late by waiting for a processor, and the CPU measurement shows that.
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

  /** How long the event loop was busy since the last call. Counts as busy if that is unknown. */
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
