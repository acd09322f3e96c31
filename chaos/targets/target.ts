import type { Chance } from "../../sim/engine/chance.ts";
import type { Revision, Store } from "../../src/store/store.ts";
import type { Actor } from "../actors/actor.ts";
import type { Role } from "../actors/program.ts";
import type { Row } from "../oracle/judge.ts";
import type { Recorder } from "../recorder.ts";

/** A fault that was caused, and how to repair it. */
export interface Trouble {
  readonly what: string;
  heal(): Promise<void>;
}

/** The context of a fault. */
export interface FaultWorld {
  readonly chance: Chance;
  readonly actors: readonly Actor[];
  readonly recorder: Recorder;
}

/** A kind of fault. */
export interface Fault {
  readonly kind: string;
  begin(world: FaultWorld): Promise<Trouble>;
}

/** The store of a run, with everything around it. */
export interface Target extends AsyncDisposable {
  /** Its parts with their current versions. */
  readonly title: string;
  /** The store URL for a process with this name, requested before the process starts. */
  urlFor(actor: string, role: Role): Promise<string>;
  /** Opens the store without any faults in between. */
  openDirect(): Promise<Store>;
  /** Faults of the store and of the connections to it; at most one of each list at a time. */
  readonly injectors: readonly (readonly Fault[])[];
  /**
   * Cuts a process off from the store, if there is a network between them; returns a function that
   * ends this.
   */
  cutOff?(actor: string): () => void;
  /**
   * The work of an operator after all faults were repaired. History up to `recorded` may be
   * compacted.
   */
  maintain(recorded: Revision): Promise<void>;
  /** Faults that are impossible on this machine, with the reasons. */
  readonly leftOut: readonly string[];
  /** The results of its own checks, when everything has stopped. */
  check?(): Promise<readonly Row[]>;
  /** The remaining leases, to be checked when everything has stopped. */
  leases(): Promise<readonly string[]>;
}
