/**
 * `npm run bench -- distance [--only A,B] [--rows X,Y] [--workers 1,5] [--rtt 200]
 * [--base FOLDER]`: the round trips in a row that each operation needs, and the traffic of a task,
 * side by side with BullMQ, pg-boss, graphile-worker and DBOS.
 *
 * All systems run at once, each on a server of its own. bench/README.md says what is measured.
 */
import { runMain, say } from "../scripts/setup.mjs";
import { readOptions } from "../test/support/program-options.ts";
import { countsOf } from "./cluster/counts.ts";
import { ROWS } from "./distance/rows.ts";
import { SYSTEMS } from "./distance/systems.ts";
import { FAILED, measureTables, tablesOf, textOf } from "./distance/tables.ts";
import { withBase } from "./peers/base.ts";
import { chosen } from "./peers/compare.ts";
import { ensurePeers } from "./peers/packages/import-peer.ts";

const WORKERS_MAX = 8;

const { values, number } = readOptions(import.meta.url, {
  only: { type: "string" },
  rows: { type: "string" },
  workers: { type: "string", default: "1,5" },
  rtt: { type: "string", default: "200" },
  base: { type: "string" },
});

await runMain(async () => {
  const systems = withBase(chosen("only", values.only, SYSTEMS), values.base);
  const workers = countsOf("workers", values.workers, WORKERS_MAX);
  const tables = tablesOf(chosen("rows", values.rows, ROWS), workers);
  const roundTripMs = number("rtt", 20, 500);
  await ensurePeers();
  const columns = await measureTables(systems, tables, roundTripMs);
  for (const table of tables) say(`\n${textOf(table, columns)}`);
  if (columns.some(({ cells }) => [...cells.values()].includes(FAILED))) process.exitCode = 1;
});
