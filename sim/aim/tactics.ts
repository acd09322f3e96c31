/** Which faults a world aims, and how often. `striker.ts` applies them. */
import type { Chance } from "../engine/chance.ts";

/**
 * What a striker can observe:
 *
 * - `read`: a process sends a read.
 * - `send`: it sends a commit, so it may be between two commits, or just after an effect.
 * - `apply`: the store has applied the commit, and has not answered yet.
 * - `handle`: a handler has begun.
 */
export type MomentKind = "read" | "send" | "apply" | "handle";

/** Each fault that can be aimed, with the moments at which it can strike. */
export const STRIKES = {
  /** The process dies at once. A commit that it has sent may still arrive. */
  kill: ["send", "apply", "handle"],
  /** Nothing that it sends arrives any more, and it dies a little later. */
  vanish: ["send", "handle"],
  /** A user acts on the same task, key, queue or schedule. A commit waits for that. */
  rival: ["send", "apply", "handle"],
  slow: ["read", "send"],
  "slow answer": ["read", "send"],
  late: ["send"],
  dropRequest: ["read", "send"],
  dropReply: ["send"],
  refuse: ["read", "send"],
  full: ["send"],
  stale: ["read"],
  pause: ["read", "apply", "handle"],
  "cut off": ["send", "apply", "handle"],
  outage: ["apply", "handle"],
  restart: ["send", "apply", "handle"],
  "end a lease": ["apply", "handle"],
  compact: ["apply"],
} as const satisfies Record<string, readonly MomentKind[]>;

/** A fault that can be aimed. */
export type Strike = keyof typeof STRIKES;

/** The few faults that one world aims. */
export interface Tactics {
  readonly first: readonly Strike[];
  /** These follow a first fault, on the same task or process. */
  readonly second: readonly Strike[];
  /** The probability of a strike at a kind of moment that is new. It falls as the kind recurs. */
  readonly rate: number;
}

const ALL = Object.keys(STRIKES) as readonly Strike[];
/** Deaths, races and lost answers are what most of the product's rules are about. */
const COMMON: readonly Strike[] = ["kill", "vanish", "rival", "rival", "dropReply", "late", "slow"];

/** Chooses the tactics of a world. */
export function planTactics(chance: Chance): Tactics {
  const some = (count: number) =>
    Array.from({ length: count }, () => chance.pick(chance.happens(0.5) ? COMMON : ALL));
  return {
    first: some(2 + chance.below(2)),
    second: some(chance.pick([0, 2, 2, 3])),
    rate: chance.pick([0.15, 0.3, 0.6]),
  };
}
