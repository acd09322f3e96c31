/**
 * Plays random programs on the model and on the engine, and prints where they differ:
 *
 *     node --import tsx test/model/run.ts --seed 1 --runs 800 [--mode crash] [--codec]
 *
 * Without a mode all modes share the runs. `--runs 1` prints the program and both traces.
 */

import { parseArgs } from "node:util";
import { checkMany, MODES } from "./check.ts";

const { values } = parseArgs({
  options: {
    seed: { type: "string", default: "1" },
    runs: { type: "string", default: "800" },
    mode: { type: "string" },
    codec: { type: "boolean", default: false },
  },
});
const [seed, runs] = [Number(values.seed), Number(values.runs)];
const modes = MODES.filter((mode) => values.mode === undefined || mode === values.mode);
if (!Number.isInteger(seed) || !Number.isInteger(runs) || runs < 1 || modes.length === 0) {
  console.error(`Usage: run.ts --seed N --runs N [--mode ${MODES.join("|")}]`);
  process.exit(2);
}

const summary: string[] = [];
for (const mode of modes) {
  const count = Math.ceil(runs / modes.length);
  const before = process.cpuUsage();
  const tally = await checkMany(
    seed,
    count,
    mode,
    (verdict) => {
      if (runs === 1 || verdict.kind === "different")
        console.log(`${verdict.report(runs === 1)}\n`);
    },
    { encrypts: values.codec },
  );
  const { user, system } = process.cpuUsage(before);
  const share = Math.round((100 * tally.ambiguous) / (count + tally.ambiguous));
  summary.push(
    `${mode}: ${tally.different} of ${count} differ; ${tally.ambiguous} more were ambiguous ` +
      `(${share} %); ${Math.round((user + system) / 1_000 / count)} ms of CPU each`,
  );
  if (tally.different > 0) process.exitCode = 1;
}
console.log(summary.join("\n"));
