/**
 * Decides from successive samples whether a host has spare capacity (*headroom*) for idle tasks.
 * These are pure functions that implement a hysteresis, so that a host near a limit does not flip
 * back and forth.
 *
 * A host loses its headroom when two samples in a row exceed a configured limit; a single one may
 * be a coincidence. It regains headroom once every reading has stayed within a stricter limit for
 * the time `calmMs`. In the state, `idle: true` means that there is headroom, and `overs` counts
 * the consecutive samples over a limit.
 */
import type { HostSample } from "../meter/host-meter.ts";
import type { ResolvedIdleOptions } from "./idle-options.ts";

/** What may keep idle tasks from running. */
export type Obstacle = "cpu" | "memory" | "disks" | "event-loop" | "probe" | "probe-failed";

/** The result of a user's own probe; `undefined` without one. */
export type ProbeAnswer = "yes" | "no" | "failed" | undefined;

/** One sample compared with its limits. */
export interface Judgement {
  /** Readings above the upper limit. */
  readonly over: readonly Obstacle[];
  /** Readings that are not below the lower limit yet, including all of `over`. */
  readonly high: readonly Obstacle[];
}

/** The decision after a sample. */
export type HeadroomState =
  | { readonly idle: true; readonly overs: number }
  /** `met`: when each obstacle was last seen. */
  | { readonly idle: false; readonly met: ReadonlyMap<Obstacle, number>; readonly calmMs: number };

const OVERS_MAX = 2;
const LOWER_LIMIT_FACTOR = 0.8;

/** The limits below which readings must fall before idle tasks run again. */
export function lowerLimits(limits: ResolvedIdleOptions): Omit<ResolvedIdleOptions, "probe"> {
  return {
    // 1 turns the condition off, so it must not be lowered.
    cpu: limits.cpu === 1 ? 1 : limits.cpu * LOWER_LIMIT_FACTOR,
    memoryFree: Math.min(1, limits.memoryFree / LOWER_LIMIT_FACTOR),
    diskWait: limits.diskWait === 1 ? 1 : limits.diskWait * LOWER_LIMIT_FACTOR,
    eventLoopDelayMs: limits.eventLoopDelayMs * LOWER_LIMIT_FACTOR,
  };
}

/** Compares a sample with both limits. */
export function judgeHeadroom(
  sample: HostSample,
  limits: ResolvedIdleOptions,
  probe: ProbeAnswer,
): Judgement {
  const byProbe: Obstacle[] =
    probe === "no" ? ["probe"] : probe === "failed" ? ["probe-failed"] : [];
  return {
    over: [...exceededLimits(sample, limits), ...byProbe],
    high: [...exceededLimits(sample, lowerLimits(limits)), ...byProbe],
  };
}

function exceededLimits(
  { cpuOthers, memoryFree, diskWait = 0, eventLoopDelayMs }: HostSample,
  limits: Omit<ResolvedIdleOptions, "probe">,
): Obstacle[] {
  const found: Obstacle[] = [];
  if (cpuOthers > limits.cpu) found.push("cpu");
  if (memoryFree < limits.memoryFree) found.push("memory");
  if (diskWait > limits.diskWait) found.push("disks");
  if (eventLoopDelayMs > limits.eventLoopDelayMs) found.push("event-loop");
  return found;
}

/**
 * The state after a sample taken at `now`. For the first sample `before` is `undefined`, and that
 * sample decides alone. `calmMs` is the cool-down to use if this sample ends the headroom.
 */
export function nextHeadroom(
  before: HeadroomState | undefined,
  { over, high }: Judgement,
  now: number,
  calmMs: number,
): HeadroomState {
  if (before === undefined || before.idle) {
    const overs = over.length === 0 ? 0 : (before?.overs ?? OVERS_MAX - 1) + 1;
    if (overs < OVERS_MAX) return { idle: true, overs };
    return { idle: false, met: withSeenAt(new Map(), over, now), calmMs };
  }
  // An obstacle is dropped once it has not been seen for `calmMs`.
  const still = [...before.met].filter(([, at]) => now - at < before.calmMs);
  const met = withSeenAt(new Map(still), high, now);
  return met.size === 0 ? { idle: true, overs: 0 } : { ...before, met };
}

function withSeenAt(
  met: Map<Obstacle, number>,
  obstacles: readonly Obstacle[],
  now: number,
): ReadonlyMap<Obstacle, number> {
  for (const obstacle of obstacles) met.set(obstacle, now);
  return met;
}

/** What currently keeps idle tasks from running; empty if they may run. */
export function obstaclesOf(state: HeadroomState): readonly Obstacle[] {
  return state.idle ? [] : [...state.met.keys()];
}
