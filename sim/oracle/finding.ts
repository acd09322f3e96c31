import type { PromiseName } from "../promises/manual.ts";

/** The invariants of the queue; `sim/README.md` describes them, and `chaos/README.md` P1 and P2. */
export type Invariant =
  | PromiseName
  | "C1"
  | "V1"
  | "I1"
  | "I2"
  | "I3"
  | "I4"
  | "I5"
  | "I6"
  | "I7"
  | "I9"
  | "I10"
  | "I11"
  | "I12"
  | "I13"
  | "I14"
  | "I15"
  | "I16"
  | "I17"
  | "I18"
  | "I19"
  | "I20"
  | "I21"
  | "W1"
  | "W2"
  | "W3"
  | "W4"
  | "W5"
  | "W6"
  | "W7"
  | "W8"
  | "W9"
  | "W10"
  | "W12"
  | "W13"
  | SagaInvariant
  | "A1"
  | "A2"
  | "A3"
  | "A4"
  | "A5"
  | "A6"
  | "A7"
  | "A8"
  | "A9"
  | "A10"
  | "A11"
  | "A12"
  | "A13"
  | "A14"
  | "A15"
  | "A16"
  | "A17"
  | "A18"
  | "A19"
  | "A20"
  | "A21"
  | "A22"
  | "A23"
  | RequestInvariant
  | HookInvariant
  | DeployInvariant
  | TerminateInvariant
  | ReplaceInvariant
  | ClusterInvariant
  | RestoreInvariant
  | EventInvariant
  | "P1"
  | "P2";

/** Those that only the simulation checks, in `sim/sagas`. */
export type SagaInvariant =
  "W14" | "W15" | "W16" | `R${1 | 2 | 3 | 4 | 5 | 6 | 7 | 8 | 9 | 10 | 11 | 12}`;

/** The same in `sim/replace`. */
export type ReplaceInvariant = `U${1 | 2 | 3 | 4 | 5 | 6 | 7}`;

/** The same in `sim/requests`. */
export type RequestInvariant = `Q${1 | 2 | 3 | 4}`;

/** The same in `sim/cluster`. */
export type ClusterInvariant = "M1" | "M5" | "M6";

/** The same in `sim/restores`. */
export type RestoreInvariant = `E${1 | 2 | 3 | 4 | 5 | 6}`;

/** The same in `sim/hooks`. */
export type HookInvariant = `H${1 | 2 | 3 | 4 | 5}`;

/** The same in `sim/deploys`. */
export type DeployInvariant = `D${1 | 2 | 3 | 4 | 5 | 6 | 7 | 8 | 9 | 10 | 11 | 12 | 13}`;

/** The same in `sim/operator`. */
export type TerminateInvariant = `O${1 | 2 | 3 | 4 | 5 | 6 | 7}`;

/** Those of events and digests, in `sim/events`. Storms check them too. */
export type EventInvariant = `F${1 | 2 | 3}` | `G${1 | 2 | 3 | 4}`;

/** A violation of an invariant. */
export interface Finding {
  readonly invariant: Invariant;
  /** 0 if it does not concern a revision. */
  readonly revision: number;
  /** The task or the key. */
  readonly subject: string;
  readonly what: string;
}

/** A finding in one line. */
export function findingText({ invariant, revision, subject, what }: Finding): string {
  const at = revision === 0 ? "" : ` at revision ${revision}`;
  return `${invariant}${at}, ${subject}: ${what}`;
}
