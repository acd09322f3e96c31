/**
 * `npm run bench -- idle [--only etask-postgres,etask-etcd,pg-boss] [--workers 3] [--queues 1]
 * [--settle 130] [--seconds 600] [--base FOLDER]`: the statements, WAL and traffic of a day without
 * tasks, with a process for each worker.
 *
 * All systems run at once, each on a server of its own. bench/README.md says what is measured.
 */
import { setTimeout as sleep } from "node:timers/promises";
import { runMain, say } from "../scripts/setup.mjs";
import { readOptions } from "../test/support/program-options.ts";
import { Hosts } from "./cluster/hosts.ts";
import { PLAIN } from "./cluster/loads.ts";
import { SYSTEMS, type System } from "./cluster/systems.ts";
import { withBase } from "./peers/base.ts";
import { chosen } from "./peers/compare.ts";
import { ensurePeers } from "./peers/packages/import-peer.ts";
import { row, shown } from "./peers/report/markdown.ts";
import { type ServerCounts, startRelayed } from "./relayed/servers.ts";
import { measureSideBySide } from "./relayed/side-by-side.ts";

const DAY_MS = 86_400_000;
const NAMES = ["etask-postgres", "etask-etcd", "pg-boss", "graphile"];

const { values, number } = readOptions(import.meta.url, {
  only: { type: "string", default: "etask-postgres,etask-etcd,pg-boss" },
  workers: { type: "string", default: "3" },
  queues: { type: "string", default: "1" },
  settle: { type: "string", default: "130" },
  seconds: { type: "string", default: "600" },
  base: { type: "string" },
});
const workers = number("workers", 1, 16);
const queues = Array.from({ length: number("queues", 1, 64) }, (_, index) => `queue-${index}`);
const settleMs = number("settle", 0, 3_600) * 1_000;
const measuredMs = number("seconds", 1, 86_400) * 1_000;

/** Returns the system's row of the table. */
async function measureIdle(system: System, signal: AbortSignal): Promise<string> {
  await using server = await startRelayed(system.name, 0);
  await using hosts = new Hosts(system.client, workers);
  const connection = { url: server.url, notify: true };
  const setup = { connection, load: PLAIN, queues, checkout: system.checkout };
  await hosts.open(setup);
  await hosts.growTo(workers, setup);
  const runOneTask = async () => {
    await hosts.send({ ...setup, rate: 1, seconds: 1, timed: false });
    await hosts.endRow();
  };
  await runOneTask();
  await sleep(settleMs, undefined, { signal });

  const before = await server.count();
  const startedAt = performance.now();
  await sleep(measuredMs, undefined, { signal });
  const after = await server.count();
  const days = (performance.now() - startedAt) / DAY_MS;
  // Workers that have stopped would be cheap, too.
  await runOneTask();

  const daily = (name: keyof ServerCounts, unit: number) =>
    shown((after[name] - before[name]) / days / unit);
  const cells = [daily("statements", 1e3), daily("walBytes", 1e6), daily("trafficBytes", 1e6)];
  return row([system.title, ...cells]);
}

await runMain(async () => {
  const known = SYSTEMS.filter(({ name }) => NAMES.includes(name));
  const systems = withBase(chosen("only", values.only, known), values.base);
  await ensurePeers();
  const rows = await measureSideBySide(systems, measureIdle);
  const head = row(["an idle day", "thousand statements", "MB of WAL", "MB of traffic"]);
  say([head, "|---|---:|---:|---:|", ...rows].join("\n"));
});
