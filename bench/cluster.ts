/**
 * `npm run bench -- cluster [--only A,B] [--workers 1,4,16,48] [--queues 1,20]
 * [--loads plain,awaited,limited,busy,idle] [--seconds 10] [--rate 10] [--processes 1]
 * [--base FOLDER] [--docs]`: how long a task waits and what it costs as workers are added, side by
 * side with BullMQ, pg-boss and graphile-worker.
 *
 * It starts and removes all that it needs. `--docs` puts the tables into bench/RESULTS.md.
 * bench/README.md says what is measured.
 */
import { readFile, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { Refusal, ROOT, runMain, say } from "../scripts/setup.mjs";
import { readOptions } from "../test/support/program-options.ts";
import { findProgram } from "../test/support/server-process.ts";
import { countsOf } from "./cluster/counts.ts";
import { LOADS } from "./cluster/loads.ts";
import { insertTables, MARK, tablesOf } from "./cluster/report.ts";
import { measureAll } from "./cluster/rows.ts";
import { SYSTEMS } from "./cluster/systems.ts";
import { withBase } from "./peers/base.ts";
import { chosen, PAGE, versionsOf } from "./peers/compare.ts";
import { describeMachine } from "./peers/machine.ts";
import { ensurePeers } from "./peers/packages/import-peer.ts";
import { aroundMarks, setupOf } from "./peers/report/markdown.ts";
import { clearPostgres } from "./peers/servers/postgres.ts";

const COUNT_MAX = 128;

const { values, number } = readOptions(import.meta.url, {
  only: { type: "string" },
  workers: { type: "string", default: "1,4,16,48" },
  queues: { type: "string", default: "1,20" },
  loads: { type: "string" },
  seconds: { type: "string", default: "10" },
  rate: { type: "string", default: "10" },
  processes: { type: "string", default: "1" },
  base: { type: "string" },
  docs: { type: "boolean", default: false },
});

await runMain(async () => {
  const ended = new AbortController();
  const plan = {
    systems: withBase(chosen("only", values.only, SYSTEMS), values.base),
    loads: chosen("loads", values.loads, LOADS),
    workers: countsOf("workers", values.workers, COUNT_MAX),
    queues: countsOf("queues", values.queues, COUNT_MAX),
    seconds: number("seconds", 1, 600),
    rate: number("rate", 1, 1_000),
    processes: number("processes", 1, COUNT_MAX),
    signal: ended.signal,
  };
  const page = join(ROOT, PAGE);
  if (values.docs) aroundMarks(await readFile(page, "utf8"), MARK);
  if (!(await findProgram("ss"))) throw new Refusal("ss is not in PATH; apt-get install iproute2");
  await ensurePeers();
  for (const signal of ["SIGINT", "SIGTERM"] as const) process.once(signal, () => ended.abort());

  const at = new Date().toISOString().slice(0, 16).replace("T", " ");
  const command = ["npm run bench -- cluster", ...process.argv.slice(2)].join(" ");
  const setup = { machine: await describeMachine(), versions: await versionsOf(plan.systems) };
  const head = [`Run of ${at} UTC: \`${command}\`.`, "", ...setupOf(setup)].join("\n");

  const rows = await measureAll(plan).finally(clearPostgres);
  const tables = tablesOf(rows);
  say(["", head, ...tables.map(({ text }) => text)].join("\n"));
  if (values.docs) await writeFile(page, insertTables(await readFile(page, "utf8"), tables, head));
  if (rows.some(({ absent }) => absent?.kind === "failed")) process.exitCode = 1;
});
