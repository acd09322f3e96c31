/**
 * `npm run bench -- ordinary [--only A,B] [--base FOLDER] [--loads tasks,workflows]
 * [--rates 50,200] [--workflow-rates 20] [--workers 1] [--bytes 100] [--pgbouncer] [--rtt 0]
 * [--slices 11] [--warm 6000] [--docs]`: the CPU time of each process and the time to the start
 * when tasks arrive one at a time, side by side with BullMQ, pg-boss, graphile-worker and DBOS.
 *
 * It starts and removes all that it needs. `--docs` puts the tables into bench/RESULTS.md.
 * bench/README.md says what is measured.
 */
import { readFile, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { Refusal, ROOT, runMain, say } from "../scripts/setup.mjs";
import { readOptions } from "../test/support/program-options.ts";
import { countsOf } from "./cluster/counts.ts";
import { measureLoad } from "./ordinary/alternation.ts";
import { atDistance, behindPgBouncer, ENTRANTS, USUAL } from "./ordinary/contenders.ts";
import { TASKS, THREE_STEPS } from "./ordinary/loads.ts";
import { tableOf } from "./ordinary/report.ts";
import { withBase } from "./peers/base.ts";
import { chosen, PAGE, versionsOf } from "./peers/compare.ts";
import { describeMachine } from "./peers/machine.ts";
import { ensurePeers } from "./peers/packages/import-peer.ts";
import { aroundMarks, insertReport, setupOf } from "./peers/report/markdown.ts";
import { clearPostgres } from "./peers/servers/postgres.ts";

const MARK = "ordinary";
const RATE_MAX = 2_000;

const { values, number } = readOptions(import.meta.url, {
  only: { type: "string", default: USUAL },
  base: { type: "string" },
  loads: { type: "string" },
  rates: { type: "string", default: "50,200" },
  "workflow-rates": { type: "string", default: "20" },
  workers: { type: "string", default: "1" },
  bytes: { type: "string", default: "100" },
  pgbouncer: { type: "boolean", default: false },
  rtt: { type: "string", default: "0" },
  slices: { type: "string", default: "11" },
  warm: { type: "string", default: "6000" },
  docs: { type: "boolean", default: false },
});

await runMain(async () => {
  const ended = new AbortController();
  const named = chosen("only", values.only, ENTRANTS);
  const roundTripMs = number("rtt", 0, 100);
  if (roundTripMs > 0 && values.pgbouncer) throw new Refusal("Use either --rtt or --pgbouncer.");
  const placed = roundTripMs > 0 ? named.map((each) => atDistance(each, roundTripMs)) : named;
  const contenders = withBase(values.pgbouncer ? placed.map(behindPgBouncer) : placed, values.base);
  const loads = chosen("loads", values.loads, [
    { ...TASKS, rates: countsOf("rates", values.rates, RATE_MAX) },
    { ...THREE_STEPS, rates: countsOf("workflow-rates", values["workflow-rates"], RATE_MAX) },
  ]);
  const plan = {
    contenders,
    workers: number("workers", 1, 16),
    bytes: number("bytes", 20, 100_000),
    slices: number("slices", 1, 600),
    warm: number("warm", 0, 1_000_000),
    signal: ended.signal,
  };
  const page = join(ROOT, PAGE);
  if (values.docs) aroundMarks(await readFile(page, "utf8"), MARK);
  for (const contender of contenders) {
    const missing = await contender.missing();
    if (missing !== undefined) throw new Refusal(`${contender.name}: ${missing}`);
  }
  await ensurePeers();
  for (const signal of ["SIGINT", "SIGTERM"] as const) {
    process.once(signal, () => ended.abort(new Refusal("The run was ended.")));
  }

  const at = new Date().toISOString().slice(0, 16).replace("T", " ");
  const command = ["npm run bench -- ordinary", ...process.argv.slice(2)].join(" ");
  const setup = { machine: await describeMachine(), versions: await versionsOf(contenders) };
  const parts = [[`Run of ${at} UTC: \`${command}\`.`, "", ...setupOf(setup)].join("\n")];
  say(parts.join(""));

  try {
    for (const load of loads) {
      for await (const measured of measureLoad(plan, load)) {
        const table = tableOf(measured, setup.machine.cores);
        say(table);
        parts.push(table);
      }
    }
  } finally {
    await clearPostgres();
  }
  if (values.docs) {
    const text = insertReport(await readFile(page, "utf8"), parts.join("\n"), MARK, false);
    await writeFile(page, text);
  }
});
