import type { Figures } from "../figures.ts";
import type { Sizes } from "../sizes.ts";
import type { Stage } from "../stage.ts";

/** Something that is measured. One module each; `scenarios.ts` lists them. */
export interface Scenario {
  readonly name: string;
  /** Another name that `--scenarios` accepts. */
  readonly alias?: string;
  /** What it measures and how, in a sentence for the results. */
  readonly about: string;
  variants(sizes: Sizes): readonly Variant[];
}

/** One way of measuring it; gives one table of the results. */
export interface Variant {
  /** The scenario's name, with what is varied: `drain-100`. */
  readonly key: string;
  readonly title: string;
  /** How long it takes at most, beside starting and stopping. */
  readonly forMs: number;
  /** Workers that must be warm, the first time for all that come; 1 if not given. */
  readonly workers?: number;
  /** It takes part in `sizes.sideRounds` rounds, not in all. */
  readonly side?: true;
  /** @throws Unfit when this contender cannot do that in the time there is. */
  run(stage: Stage): Promise<Figures>;
}

/** Why a contender has no figures although nothing went wrong. */
export class Unfit extends Error {
  override readonly name = "Unfit";
}

/** The size of the payload where a scenario is not about that. */
export const BYTES = 100;
