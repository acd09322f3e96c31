import { InvalidOptionsError } from "../../base/errors.ts";
import { type Duration, durationMs } from "../../base/time/duration.ts";
import { requireKnownKeys, shown } from "../../base/values/options.ts";

/** Conditions under which the host of a process has room for idle tasks. All of them must hold. */
export interface IdleOptions {
  /**
   * Largest share of the available processors that others may use, 0 to 1. Default 0.5; 1 turns the
   * condition off.
   */
  readonly cpu?: number | undefined;
  /** Smallest share of the available memory that must be free, 0 to 1. Default 0.1. */
  readonly memoryFree?: number | undefined;
  /**
   * Largest share of the time in which others may wait for disks, 0 to 1. Default 0.5; 1 turns the
   * condition off. Needs Linux with pressure stall information, else it has no effect.
   */
  readonly diskWait?: number | undefined;
  /** Largest delay of the event loop, 1 ms to 1 min. Default 50 ms. */
  readonly eventLoopDelay?: Duration | undefined;
  /**
   * A condition of your own, called once a second: return whether idle tasks may run. An error, or
   * no answer within a second, counts as no.
   */
  readonly probe?: (() => boolean | Promise<boolean>) | undefined;
}

/** {@link IdleOptions}, validated and with all defaults. */
export interface ResolvedIdleOptions {
  readonly cpu: number;
  readonly memoryFree: number;
  readonly diskWait: number;
  readonly eventLoopDelayMs: number;
  readonly probe: (() => boolean | Promise<boolean>) | undefined;
}

/** @throws InvalidOptionsError (`INVALID_OPTIONS`) naming the field that is not allowed. */
export function resolveIdleOptions(given: IdleOptions): ResolvedIdleOptions {
  requireKnownKeys("idle", given, ["cpu", "memoryFree", "diskWait", "eventLoopDelay", "probe"]);
  const { cpu = 0.5, memoryFree = 0.1, diskWait = 0.5, eventLoopDelay = 50, probe } = given;
  if (probe !== undefined && typeof probe !== "function") {
    throw new InvalidOptionsError(
      `idle.probe must be a function that returns true or false; got ${shown(probe)}.`,
    );
  }
  return {
    cpu: requireShare("idle.cpu", cpu),
    memoryFree: requireShare("idle.memoryFree", memoryFree),
    diskWait: requireShare("idle.diskWait", diskWait),
    eventLoopDelayMs: durationMs("idle.eventLoopDelay", eventLoopDelay, 1, 60_000),
    probe,
  };
}

function requireShare(option: string, value: unknown): number {
  if (typeof value === "number" && value >= 0 && value <= 1) return value;
  throw new InvalidOptionsError(`${option} must be a fraction from 0 to 1; got ${shown(value)}.`);
}
