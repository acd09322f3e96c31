/**
 * Decides from successive samples whether a host has headroom for idle tasks.
 *
 * There is headroom until two samples in a row exceed a limit; a single one may be a coincidence.
 * Then there is none until every reading has stayed below a lower limit for a while. Between the
 * two limits nothing changes. So a host near a limit does not flip all the time, and the worker's
 * published state changes rarely.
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
const LOWER = 0.8;

/** The limits below which readings must fall before idle tasks run again. */
export function lowerLimits(limits: ResolvedIdleOptions): Omit<ResolvedIdleOptions, "probe"> {
  return {
    // 1 turns the condition off, so it must not be lowered.
    cpu: limits.cpu === 1 ? 1 : limits.cpu * LOWER,
    memoryFree: Math.min(1, limits.memoryFree / LOWER),
    diskWait: limits.diskWait === 1 ? 1 : limits.diskWait * LOWER,
    eventLoopDelayMs: limits.eventLoopDelayMs * LOWER,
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
    over: [...beyond(sample, limits), ...byProbe],
    high: [...beyond(sample, lowerLimits(limits)), ...byProbe],
  };
}

function beyond(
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
 * The state after the next sample, taken at `now`. For the first one `before` is `undefined`, and
 * that sample decides alone. `calmMs`: how long it has to be calm if there is no headroom from now
 * on.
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
    return { idle: false, met: metAt(new Map(), over, now), calmMs };
  }
  const still = [...before.met].filter(([, at]) => now - at < before.calmMs);
  const met = metAt(new Map(still), high, now);
  return met.size === 0 ? { idle: true, overs: 0 } : { ...before, met };
}

function metAt(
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
