/**
 * `npm run bench -- workflows [--quick] [--only A,B] [--scenarios X,Y] [--rounds N] [--one-core]
 * [--base FOLDER] [--dry] [--docs]`: etask's workflows side by side with BullMQ's flows, Celery's
 * canvas, DBOS and OpenWorkflow.
 *
 * It works as `npm run bench -- peers` does, and starts and removes all that it needs. `--docs`
 * puts the results into bench/RESULTS.md. bench/README.md says what is measured.
 */
import { compare } from "./peers/compare.ts";
import { dbos } from "./peers/contenders/dbos.ts";
import { openWorkflow } from "./peers/contenders/openworkflow.ts";
import { CONTENDERS } from "./peers/contenders.ts";
import { chains, diamonds, fanOut, functionSteps } from "./peers/scenarios/workflows.ts";
import { FULL, QUICK } from "./peers/sizes.ts";

const NAMES = [
  "etask-etcd",
  "etask-embedded",
  "etask-postgres",
  "bullmq-aof",
  "bullmq-postgres",
  "celery",
];

await compare({
  url: import.meta.url,
  contenders: [...CONTENDERS.filter(({ name }) => NAMES.includes(name)), dbos, openWorkflow],
  scenarios: [fanOut, chains, diamonds, functionSteps],
  full: { ...FULL, rounds: 3, minutesMax: 19 },
  quick: { ...QUICK, minutesMax: 9.5 },
  mark: "workflows",
});
