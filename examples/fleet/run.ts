/**
 * `node examples/fleet/run.ts [--store URL]`: a storage cluster of four nodes, with
 * its API and two workers, each in its own process. Without `--store` it uses `ETASK_STORE`, or
 * else an embedded store in a fresh folder.
 *
 * It plays the week of `week.ts`, and prints and checks each event. Exit codes: 0 success, 1 a
 * check failed, 2 python3 is missing.
 */
import { spawnSync } from "node:child_process";
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { parseArgs } from "node:util";
import { createApp } from "etask";
import { Machine } from "./machine.ts";
import { Program } from "./processes.ts";
import { Report } from "./report.ts";
import { playWeek } from "./week.ts";

const RUN_MS_MAX = 220_000;

function isSafe(nodes: readonly Machine[]): boolean {
  const racks = nodes.filter((node) => !node.isUp && !node.isRetired).map(({ rack }) => rack);
  return racks.length <= 2 && new Set(racks).size === racks.length;
}

async function run(store: string, folder: string, report: Report): Promise<void> {
  const cluster = `cluster-${process.pid}`;
  const env = { ETASK_STORE: store, CLUSTER: cluster, PORT: "0" };
  let wasSafe = true;
  const changed = ({ name, isUp }: Machine): void => {
    report.say(`${name} is ${isUp ? "up" : "down"}`);
    if (!isUp) wasSafe &&= isSafe(nodes);
  };
  const site = { store, folder, changed };
  const nodes = [
    new Machine("node-1", "a", site),
    new Machine("node-2", "b", site),
    new Machine("node-3", "a", site),
    new Machine("node-4", "c", site),
  ] as const;
  const api = new Program("./api.ts", [], env);
  let workers: readonly Program[] = [];
  const deploy = async () => {
    const before = workers;
    workers = [1, 2].map(() => new Program("./worker.ts", [], env));
    await Promise.all(workers.map((worker) => worker.says(/takes tasks/)));
    await Promise.all(before.map((worker) => worker.end("SIGTERM")));
  };
  await using app = await createApp({ store, beat: false });
  try {
    const [, url = ""] = await api.says(/^api at (.+)$/);
    await Promise.all([nodes[0].on(), nodes[1].on(), nodes[3].on(), deploy()]);
    await playWeek({ app, cluster, report, nodes, api: url, deploy });
    report.check("at most one node of a rack was ever down, and two in all", wasSafe);
    await app.schedules.remove(`${cluster}-nightly`);
    await Promise.all(nodes.map((node) => node.off("SIGTERM")));
    await Promise.all([api, ...workers].map((program) => program.end("SIGTERM")));
    for (const node of nodes) if (!node.isRetired) await app.agents.forget(node.name);
    await app.tasks.removeMany({ prefix: cluster });
  } finally {
    await Promise.all(nodes.map((node) => node.off("SIGKILL")));
    await Promise.all([api, ...workers].map((program) => program.end("SIGKILL")));
  }
}

const { values } = parseArgs({ options: { store: { type: "string" } } });
if (spawnSync("python3", ["-V"]).status !== 0) {
  console.error("This example needs python3 in PATH. On Debian, run: apt-get install python3");
  process.exit(2);
}
const report = new Report();
const directory = await mkdtemp(join(tmpdir(), "etask-fleet-"));
// Unreferenced, so that it only ends a run that hangs.
setTimeout(() => {
  console.error(`The run was not done after ${RUN_MS_MAX / 1_000} s.`);
  process.exit(1);
}, RUN_MS_MAX).unref();
try {
  const store = values.store ?? (process.env.ETASK_STORE || `embedded:${join(directory, "store")}`);
  await run(store, directory, report);
  report.say(report.findings.length === 0 ? "all checks passed" : "some checks failed");
} finally {
  await rm(directory, { recursive: true, force: true });
}
if (report.findings.length > 0) process.exitCode = 1;
