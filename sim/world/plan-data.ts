/**
 * The content of a seed as data: the processes, their acts, and the faults, each with its time.
 * Every part can be removed, which is how a failure is reduced.
 */

import type { WorkerOptions } from "../../src/worker/worker-options.ts";
import type { Tactics } from "../aim/tactics.ts";
import type { Aim, FaultRates } from "../network/faults.ts";
import type { Restore } from "../restores/plan.ts";
import type { Act } from "./acts.ts";

/** The purpose of a process. Every process may enqueue tasks. */
export type Role =
  | { readonly kind: "producer" }
  | { readonly kind: "worker"; readonly options: WorkerOptions; readonly beat: boolean }
  | { readonly kind: "beat" };

/** One process. */
export interface Cast {
  readonly name: string;
  readonly role: Role;
  /** Start time. Default: the beginning. */
  readonly from?: number;
}

/** An act of a process. */
export interface Step {
  readonly at: number;
  readonly actor: string;
  readonly act: Act;
}

/** A fault at a given time, or from then on with the first request that matches. */
export type Incident = { readonly at: number } & (Accident | Aim);

/** A fault of one process, of all, or of the store. */
export interface Accident {
  readonly kind: AccidentKind;
  /** The process concerned, if it is a single one. */
  readonly actor: string;
  /** Its duration, or the error of a clock. */
  readonly ms: number;
  /** An unreachable store refuses new requests at once. The answers to earlier ones are lost. */
  readonly refuses?: boolean;
}

/** Each kind of {@link Accident}. */
export type AccidentKind =
  | "kill"
  | "pause"
  | "restart"
  | "mute"
  | "deafen"
  | "cut off"
  | "outage"
  | "skew"
  | "compact"
  | "end a lease"
  | "delete a worker"
  | "fill"
  | "forbid to compact";

/** A run of `etask store upgrade`, which is repeated until it succeeds. */
export interface Upgrade {
  readonly at: number;
  /** It is killed once: after this time, or after so many commits that fill the index. */
  readonly killedAfter?: { readonly ms?: number; readonly writes?: number };
}

/** Everything that a run needs besides the sources. */
export interface Plan {
  readonly seed: number;
  readonly cast: readonly Cast[];
  readonly rates: FaultRates;
  readonly steps: readonly Step[];
  readonly incidents: readonly Incident[];
  /** The faults that strike at observed moments. */
  readonly tactics?: Tactics | undefined;
  /** Faults happen until this time. */
  readonly busyMs: number;
  /** Whether to continue until retention is over, to check that nothing is left. */
  readonly clean: boolean;
  /** Whether all processes have a codec. */
  readonly codec?: boolean | undefined;
  /** A process that starts again has a release whose definitions have gained limits. */
  readonly addsLimits?: boolean | undefined;
  /** Whether workflows repeat the names of their steps. */
  readonly repeats?: boolean;
  /** The store has a small quota, so that work waits for space. */
  readonly space?: boolean;
  /** Whether the store and the apps allow larger values than etcd. */
  readonly large?: boolean;
  /** Most entries in a page of a queue's subqueues. Beyond it, a new worker reads only keys. */
  readonly subqueuesPage?: number;
  /** The layout that an earlier release has given the store. Default: the store is empty. */
  readonly layout?: number;
  /** Needs an older `layout`. */
  readonly upgrade?: Upgrade;
  /** When the store returns to an earlier state. */
  readonly restores?: readonly Restore[];
}
