/**
 * `npm run bench -- limits [--quick] [--only A,B] [--scenarios X,Y] [--rounds N] [--one-core]
 * [--base FOLDER] [--dry] [--docs]`: what limits cost, and whether they are made full use of, side
 * by side with BullMQ's.
 *
 * It works as `npm run bench -- peers` does, and starts and removes all that it needs. `--docs`
 * puts the results into bench/RESULTS.md. bench/README.md says what is measured.
 */
import { compare } from "./peers/compare.ts";
import { CONTENDERS } from "./peers/contenders.ts";
import { bitingLimits, idleLimits, longSubqueue, WIDE } from "./peers/scenarios/limits.ts";
import { FULL, QUICK } from "./peers/sizes.ts";

const NAMES = ["etask-etcd", "etask-embedded", "bullmq-aof"];

await compare({
  url: import.meta.url,
  contenders: CONTENDERS.filter(({ name }) => NAMES.includes(name)),
  scenarios: [idleLimits, bitingLimits, longSubqueue],
  full: {
    ...{ ...FULL, rounds: 3, minutesMax: 18, fillMsMax: 60_000 },
    warmUp: { enqueueMs: 1_000, workMs: 3_000, limit: WIDE },
  },
  quick: {
    ...{ ...QUICK, rounds: 1, sideRounds: 1, minutesMax: 6 },
    warmUp: { ...QUICK.warmUp, limit: WIDE },
  },
  mark: "limits",
});
