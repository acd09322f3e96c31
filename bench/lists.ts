/**
 * `npm run bench -- lists [--only A,B] [--sizes 20000,200000] [--base FOLDER] [--calls 11]
 * [--docs]`: the CPU time of lists, counts and bulk changes in a store of mixed work, side by side
 * with pg-boss and BullMQ. A wrong answer ends the run.
 *
 * It starts and removes all that it needs. `--docs` puts the tables into bench/RESULTS.md.
 * bench/README.md says what is measured.
 */
import { readFile, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { Refusal, ROOT, runMain, say } from "../scripts/setup.mjs";
import { readOptions } from "../test/support/program-options.ts";
import { countsOf } from "./cluster/counts.ts";
import { type Costs, ENTRANTS, measure, type Plan } from "./lists/measurement.ts";
import { ROWS, type Row } from "./lists/protocol.ts";
import { SIZE_STEP } from "./lists/shop.ts";
import { withBase } from "./peers/base.ts";
import { chosen, PAGE, versionsOf } from "./peers/compare.ts";
import type { Contender } from "./peers/contender.ts";
import { describeMachine } from "./peers/machine.ts";
import { ensurePeers } from "./peers/packages/import-peer.ts";
import { aroundMarks, insertReport, row, setupOf, shown } from "./peers/report/markdown.ts";
import { clearPostgres } from "./peers/servers/postgres.ts";

const MARK = "lists";
const SIZE_MAX = 1_000_000;

const { values, number } = readOptions(import.meta.url, {
  only: { type: "string" },
  sizes: { type: "string", default: "20000,200000" },
  base: { type: "string" },
  calls: { type: "string", default: "11" },
  docs: { type: "boolean", default: false },
});

await runMain(async () => {
  const contenders = withBase(chosen("only", values.only, ENTRANTS), values.base);
  const sizes = countsOf("sizes", values.sizes, SIZE_MAX);
  if (sizes.some((size) => size % SIZE_STEP !== 0)) {
    throw new Refusal(`--sizes has ${values.sizes}. Use multiples of ${SIZE_STEP}.`);
  }
  const calls = number("calls", 1, 100);
  const page = join(ROOT, PAGE);
  if (values.docs) aroundMarks(await readFile(page, "utf8"), MARK);
  for (const contender of contenders) {
    const missing = await contender.missing();
    if (missing !== undefined) throw new Refusal(`${contender.name}: ${missing}`);
  }
  await ensurePeers();
  const ended = new AbortController();
  for (const signal of ["SIGINT", "SIGTERM"] as const) {
    process.once(signal, () => ended.abort(new Refusal("The run was ended.")));
  }

  const at = new Date().toISOString().slice(0, 16).replace("T", " ");
  const command = ["npm run bench -- lists", ...process.argv.slice(2)].join(" ");
  const setup = { machine: await describeMachine(), versions: await versionsOf(contenders) };
  const parts = [[`Run of ${at} UTC: \`${command}\`.`, "", ...setupOf(setup)].join("\n")];
  say(parts.join(""));

  try {
    for (const size of sizes) {
      const table = await measureTable(contenders, { size, calls, signal: ended.signal });
      say(`\n${table}`);
      parts.push(table);
    }
  } finally {
    await clearPostgres();
  }
  if (values.docs) {
    const text = insertReport(await readFile(page, "utf8"), parts.join("\n"), MARK, false);
    await writeFile(page, text);
  }
});

async function measureTable(contenders: readonly Contender[], plan: Plan): Promise<string> {
  const columns: Costs[] = [];
  for (const contender of contenders) {
    say(`${Math.round(process.uptime())} s, ${shown(plan.size)} tasks: ${contender.title}`);
    columns.push(await measure(contender, plan));
  }
  const rows = Object.entries(ROWS).map(([name, titleOf]) => [
    titleOf(plan.size),
    ...columns.map((costs) => {
      const cost = costs.get(name as Row);
      return cost ? `**${shown(cost.cpuMs)}** (${shown(cost.wallMs)})` : "–";
    }),
  ]);
  const head = ["CPU (wall time) [ms]", ...contenders.map(({ title }) => title)];
  const table = [head, ["---", ...contenders.map(() => "---:")], ...rows];
  return [`### ${shown(plan.size)} tasks`, "", ...table.map(row), ""].join("\n");
}
