/**
 * `npm run bench -- postgres [--quick] [--only A,B] [--scenarios X,Y] [--rounds N] [--dry]
 * [--docs]`: the part of `npm run bench -- peers` that compares queues on PostgreSQL. All run on
 * servers with the same settings, and with fresh statistics.
 *
 * `--docs` puts the results into bench/RESULTS.md. bench/README.md says what is measured.
 */
import { compare } from "./peers/compare.ts";
import { CONTENDERS } from "./peers/contenders.ts";
import { SCENARIOS } from "./peers/scenarios.ts";
import { FULL, QUICK } from "./peers/sizes.ts";

const NAMES = ["etask-postgres", "graphile", "graphile-tuned", "pg-boss"];
const MEASURED = ["singles", "bulk", "drain", "light", "slow-flush"];

await compare({
  url: import.meta.url,
  contenders: CONTENDERS.filter(({ name }) => NAMES.includes(name)),
  scenarios: SCENARIOS.filter(({ name }) => MEASURED.includes(name)),
  full: { ...FULL, rounds: 3, concurrencies: [], minutesMax: 14 },
  quick: QUICK,
  mark: "postgres",
});
