/** Which faults a world aims, and how often. `striker.ts` applies them. */
import type { Chance } from "../engine/chance.ts";

/**
 * What a striker can observe:
 *
 * - `read`: a process sends a read.
 * - `send`: it sends a commit, so it may be between two commits, or just after an effect.
 * - `apply`: the store has applied the commit, and has not answered yet.
 * - `handle`: a handler has begun, or goes on after its attempt has ended.
 */
export type MomentKind = "read" | "send" | "apply" | "handle";

/** Each fault that can be aimed, with the moments at which it can strike. */
export const STRIKES = {
  /** The process dies at once. A commit that it has sent may still arrive. */
  kill: ["send", "apply", "handle"],
  /** Nothing that it sends arrives any more, and it dies a little later. */
  vanish: ["send", "handle"],
  /** It dies, and its commit arrives seconds later, when others may have taken over. */
  posthumous: ["send"],
  /** All processes lose the store, and this one dies meanwhile. */
  blackout: ["apply", "handle"],
  /** A user acts on the same task, key, queue or schedule. A commit waits for that. */
  rival: ["send", "apply", "handle"],
  /** A commit or an answer takes a little longer, so that other processes get in between. */
  hold: ["read", "send"],
  slow: ["read", "send"],
  "slow answer": ["read", "send"],
  late: ["send"],
  dropRequest: ["read", "send"],
  dropReply: ["send"],
  /** The connection breaks after the commit is applied, so the process sends it again soon. */
  reset: ["send"],
  refuse: ["read", "send"],
  full: ["send"],
  stale: ["read"],
  pause: ["read", "apply", "handle"],
  "cut off": ["send", "apply", "handle"],
  outage: ["send", "apply", "handle"],
  restart: ["send", "apply", "handle"],
  "end a lease": ["apply", "handle"],
  /**
   * The history ends with this commit, so each watch that waits for it must list its range anew.
   */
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
  /** The least time between two faults that stop a process, in which slow handlers get on. */
  readonly calmMs: number;
  /** A store that cannot be reached refuses requests, instead of leaving them unanswered. */
  readonly refuses: boolean;
}

const ALL = Object.keys(STRIKES) as readonly Strike[];
/** These stop no process and no task for long, so a world can have many of them. */
export const LIGHT: readonly Strike[] = ["rival", "hold", "stale", "refuse", "reset", "compact"];
/** Any commit must survive these, so they also strike at shapes that have become usual. */
export const RESENDS: readonly Strike[] = ["dropReply", "late", "late"];
const DEATHS: readonly Strike[] = ["kill", "vanish", "posthumous", "blackout"];
/** A server that has lost an answer is often gone when the request is sent again. */
const REFUSALS: readonly Strike[] = ["refuse", "refuse", "full"];
const RIVALS: readonly Strike[] = ["rival"];
const LAGS: readonly Strike[] = ["hold", "stale"];
/** After these, a process does not know what has happened meanwhile. */
const DOUBTS: readonly Strike[] = ["slow", "pause", "outage", "cut off", "cut off"];

/** Chooses the tactics of a world: at most one fault of each family. */
export function planTactics(chance: Chance): Tactics {
  const some = (...families: (readonly [probability: number, from: readonly Strike[]])[]) =>
    families.flatMap(([share, from]) => (chance.happens(share) ? chance.pick(from) : []));
  return {
    first: some(
      [0.6, DEATHS],
      [0.6, RIVALS],
      [0.5, ["hold"]],
      [0.6, ["stale"]],
      [0.4, ["reset"]],
      [0.5, RESENDS],
      [0.6, DOUBTS],
      [0.7, ALL],
      [0.3, ["compact"]],
    ),
    second: some(
      [0.6, DEATHS],
      [0.3, REFUSALS],
      [0.4, RIVALS],
      [0.2, LAGS],
      [0.2, RESENDS],
      [0.3, DOUBTS],
      [0.5, ALL],
    ),
    rate: chance.pick([0.4, 0.7, 1]),
    calmMs: chance.pick([0, 0, 3_000, 5_000]),
    refuses: chance.happens(0.5),
  };
}
