/**
 * `npm run bench -- postgres [--quick] [--only A,B] [--scenarios X,Y] [--rounds N] [--one-core]
 * [--base FOLDER] [--dry] [--docs]`: the part of `npm run bench -- peers` that compares queues on
 * PostgreSQL, and also 32 producers and what a task costs the database. All servers have the same
 * settings.
 *
 * `--docs` puts the results into bench/RESULTS.md. bench/README.md says what is measured.
 */

import { compare } from "./peers/compare.ts";
import type { Contender } from "./peers/contender.ts";
import { dbos } from "./peers/contenders/dbos.ts";
import { pgBossPolling } from "./peers/contenders/pg-boss.ts";
import { CONTENDERS } from "./peers/contenders.ts";
import { producers } from "./peers/scenarios/producers.ts";
import type { Scenario } from "./peers/scenarios/scenario.ts";
import { taskCost } from "./peers/scenarios/task-cost.ts";
import { transactionalSteps } from "./peers/scenarios/workflows.ts";
import { SCENARIOS } from "./peers/scenarios.ts";
import { FULL, QUICK } from "./peers/sizes.ts";

const NAMES = ["etask-postgres", "bullmq-postgres", "graphile", "graphile-tuned", "pg-boss"];
const SHARED = ["singles", "one-caller", "bulk", "drain", "light", "awaited", "slow-flush"];
const MEASURED = [...SCENARIOS.filter(({ name }) => SHARED.includes(name)), producers, taskCost];

const NO_STEPS = { [transactionalSteps.name]: "it has no steps" };
const ALL = [...MEASURED, transactionalSteps];

function onlyIn({ name: only }: Scenario, contender: Contender): Contender {
  const others = ALL.filter(({ name }) => name !== only);
  const reason = `it is compared only in \`${only}\``;
  return { ...contender, cannot: Object.fromEntries(others.map(({ name }) => [name, reason])) };
}

const queues = CONTENDERS.filter(({ name }) => NAMES.includes(name)).map((each) =>
  each.name === "etask-postgres" ? each : { ...each, cannot: { ...each.cannot, ...NO_STEPS } },
);

await compare({
  url: import.meta.url,
  contenders: [...queues, onlyIn(producers, pgBossPolling), onlyIn(transactionalSteps, dbos)],
  scenarios: ALL,
  full: { ...FULL, rounds: 3, concurrencies: [], minutesMax: 20 },
  quick: QUICK,
  mark: "postgres",
});
