/**
 * Plays random programs on the model and on the engine, and prints where they differ:
 *
 *     node test/system/model/run.ts --seed 1 --runs 800 [--mode crash] [--codec]
 *       [--repeats | --rethrows]
 *
 * Without a mode all modes share the runs. `--runs 1` prints the program, both traces and the
 * record. It fails if a program differs, or if too many of a hundred or more stay unjudged.
 */

import { parseArgs } from "node:util";
import { checkMany, MODES, repeating, UNJUDGED_SHARE_MAX } from "./check.ts";
import { playManyRethrows } from "./rethrows.ts";

const { values } = parseArgs({
  options: {
    seed: { type: "string", default: "1" },
    runs: { type: "string", default: "800" },
    mode: { type: "string" },
    codec: { type: "boolean", default: false },
    repeats: { type: "boolean", default: false },
    rethrows: { type: "boolean", default: false },
  },
});
const [seed, runs] = [Number(values.seed), Number(values.runs)];
const modes = MODES.filter((mode) => values.mode === undefined || mode === values.mode);
if (!Number.isInteger(seed) || !Number.isInteger(runs) || runs < 1 || modes.length === 0) {
  console.error(`Usage: run.ts --seed N --runs N [--mode ${MODES.join("|")}]`);
  process.exit(2);
}

if (values.rethrows) {
  const { report, violations, refused, unforced } = await playManyRethrows(seed, runs);
  const sums = `${violations.length} violations; ${refused} refused, ${unforced} unforced`;
  console.log([...report, sums].join("\n"));
  process.exit(violations.length > 0 ? 1 : 0);
}

const summary: string[] = [];
const reasons = new Map<string, number>();
const count = Math.ceil(runs / modes.length);
for (const mode of modes) {
  const before = process.cpuUsage();
  const tally = await checkMany(
    seed,
    count,
    mode,
    (verdict) => {
      if (runs === 1 || verdict.kind === "different")
        console.log(`${verdict.report(runs === 1)}\n`);
    },
    (each) => ({ encrypts: values.codec, ...(values.repeats && repeating(each)) }),
  );
  const { user, system } = process.cpuUsage(before);
  summary.push(
    `${mode}: ${tally.different} of ${count} differ, ${tally.unjudged} unjudged; ` +
      (values.repeats ? `${tally.refused} refused; ` : "") +
      `${Math.round((user + system) / 1_000 / count)} ms of CPU each`,
  );
  for (const [reason, some] of tally.reasons)
    reasons.set(reason, (reasons.get(reason) ?? 0) + some);
  if (tally.different > 0) process.exitCode = 1;
}
const total = count * modes.length;
const unjudged = [...reasons.values()].reduce((sum, some) => sum + some, 0);
summary.push(`Unjudged: ${unjudged} of ${total} (${((100 * unjudged) / total).toFixed(1)} %)`);
for (const [reason, some] of reasons) summary.push(`  ${some}: ${reason}`);
if (total >= 100 && unjudged > UNJUDGED_SHARE_MAX * total) process.exitCode = 1;
console.log(summary.join("\n"));
