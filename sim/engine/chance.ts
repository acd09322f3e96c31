import { hash } from "../../src/base/values/hash.ts";
import type { Random } from "../../src/base/values/random.ts";
import { createSeededRandom } from "../../src/testing/seeded-random.ts";

/** Randomness for one purpose: draws in one part of the simulation never affect another part. */
export interface Chance extends Random {
  /** A whole number from 0 up to, but excluding, `limit`. */
  below(limit: number): number;
  /** A number from `low` up to, but excluding, `high`. */
  between(low: number, high: number): number;
  /** True with this probability. */
  happens(probability: number): boolean;
  /** A random element of a list that is not empty. */
  pick<T>(from: readonly T[]): T;
}

/** Creates the randomness of a seed for the purpose named by `stream`. */
export function chanceFor(seed: number, stream: string): Chance {
  const random = createSeededRandom(hash(`${seed}/${stream}`));
  const below = (limit: number) => Math.floor(random.next() * limit);
  return {
    ...random,
    below,
    between: (low, high) => low + random.next() * (high - low),
    happens: (probability) => random.next() < probability,
    pick: (from) => from[below(from.length)] as (typeof from)[number],
  };
}
