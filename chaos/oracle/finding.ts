import { type Finding, findingText, type Invariant } from "../../sim/oracle/finding.ts";

/** A violation of an invariant of the simulation, or of one that `chaos/README.md` adds. */
export interface ChaosFinding extends Omit<Finding, "invariant"> {
  readonly invariant: Invariant | "N1" | "N2" | "N3";
}

/** A finding in one line, which shows any invariant by its name. */
export const chaosFindingText = findingText as (finding: ChaosFinding) => string;
