/**
 * `npm run bench -- peers [--quick] [--only A,B] [--scenarios X,Y] [--rounds N] [--side-rounds N]
 * [--one-core] [--base FOLDER] [--dry] [--docs]`: etask side by side with what could be used
 * instead, and with the stores below it with no queue around them.
 *
 * Everything that is needed is started here, on the loopback address, on free ports, in temporary
 * directories, and removed at the end; Node's packages are installed into bench/peers/packages at
 * the first time. Prints a table, writes it to bench/results/ with all figures as JSON and a chart;
 * `--docs` also updates bench/RESULTS.md and its chart. bench/README.md says what is measured.
 */
import { compare } from "./peers/compare.ts";
import { CONTENDERS } from "./peers/contenders.ts";
import { SCENARIOS } from "./peers/scenarios.ts";
import { FULL, QUICK, QUICK_SCENARIOS } from "./peers/sizes.ts";

await compare({
  url: import.meta.url,
  contenders: CONTENDERS,
  scenarios: SCENARIOS,
  full: FULL,
  quick: QUICK,
  quickScenarios: QUICK_SCENARIOS,
  mark: "bench",
  chart: true,
});
