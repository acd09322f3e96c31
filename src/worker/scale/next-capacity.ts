/**
 * The rule by which a worker with autoscaling chooses its number of slots. `autoscaler.ts` applies
 * these pure functions after each measurement of the host.
 */

import type { HostSample } from "../../host/meter/host-meter.ts";

/** The least and the most tasks that a worker runs at once. */
export interface ScaleBounds {
  readonly min: number;
  readonly max: number;
}

/** Whether a host allows more slots, only the current number, or fewer. */
export type HostAllows = "more" | "same" | "fewer";

/** The load of a worker at one moment. */
export interface Load {
  /** Monotonic time in milliseconds. */
  readonly now: number;
  /** Most slots in use since the previous moment. */
  readonly used: number;
  /** Whether tasks wait that could run if there were more slots. */
  readonly wanted: boolean;
  readonly host: HostAllows;
}

/** The number of slots, and what the next decision depends on. */
export interface Capacity {
  readonly slots: number;
  /** Most slots in use since `peakSince`. */
  readonly peak: number;
  readonly peakSince: number;
  /** While the host is overloaded: since when, or when slots were last removed for that reason. */
  readonly fullSince?: number;
}

/** Slots that are unused for this long are removed. */
export const UNUSED_MS = 30_000;
/** If the host is overloaded for this long, slots are removed. */
export const FULL_MS = 5_000;

// Beyond a threshold `more`, no slots are added. Beyond `fewer`, the host is overloaded.
const CPU = { more: 0.8, fewer: 0.95 };
const MEMORY_FREE = { more: 0.15, fewer: 0.1 };
const DELAY_MS = { more: 50, fewer: 200 };

/** Judges a host by its total load, including that of other programs. */
export function hostAllows({ cpuUsed, memoryFree, eventLoopDelayMs }: HostSample): HostAllows {
  const exceeds = (which: "more" | "fewer") =>
    cpuUsed > CPU[which] || memoryFree < MEMORY_FREE[which] || eventLoopDelayMs > DELAY_MS[which];
  if (exceeds("fewer")) return "fewer";
  return exceeds("more") ? "same" : "more";
}

/**
 * Returns the next capacity. It grows by half while slots are wanted and the host allows it. It
 * shrinks by a quarter if the host stays too full, and by up to a quarter if slots were unused for
 * half a minute. It never leaves its bounds, and never shrinks below what is used unless the host
 * is full.
 */
export function nextCapacity(
  before: Capacity,
  { now, used, wanted, host }: Load,
  { min, max }: ScaleBounds,
): Capacity {
  const { slots } = before;
  // While tasks wait, all slots count as used.
  const peak = wanted ? slots : Math.max(before.peak, used);
  if (wanted && host === "more" && slots < max) {
    const more = Math.min(max, slots + Math.ceil(slots / 2));
    return { slots: more, peak: slots, peakSince: now };
  }
  const fewer = Math.max(min, slots - Math.ceil(slots / 4));
  const full = host === "fewer" ? { fullSince: before.fullSince ?? now } : undefined;
  if (full && now - full.fullSince >= FULL_MS) {
    return { slots: fewer, peak: Math.min(peak, fewer), peakSince: now, fullSince: now };
  }
  if (now - before.peakSince < UNUSED_MS) {
    return { slots, peak, peakSince: before.peakSince, ...full };
  }
  // The period is over. Shrink towards its peak use, and begin a new one.
  return { slots: Math.max(fewer, Math.min(slots, peak)), peak: used, peakSince: now, ...full };
}
