/**
 * What tests get as `fast-check` (see vitest.config.ts): with a seed, so that each run tries what
 * the one before did. `ETASK_SEED=7 npm test` tries something else.
 */
import * as fc from "fast-check";

fc.configureGlobal({ seed: Number(process.env.ETASK_SEED ?? 1) });

export * from "fast-check";
