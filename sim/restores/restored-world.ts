import type { Network } from "../network/network.ts";
import type { Finding } from "../oracle/finding.ts";
import type { Victim } from "../world/incidents.ts";

/** What restores need of a world. */
export interface RestoredWorld {
  readonly seed: number;
  readonly network: Network;
  /** The processes that may be restarted. */
  victims(): Iterable<Victim>;
  fail(invariant: Finding["invariant"], subject: string, what: string): void;
}
