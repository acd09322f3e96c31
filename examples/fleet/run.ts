/**
 * `node --import tsx examples/fleet/run.ts [--store URL]`: a storage cluster of three nodes, with
 * its API and two workers, each in its own process. Without `--store` it uses `ETASK_STORE`, or
 * else an embedded store in a fresh folder.
 *
 * Disks are formatted while workers are deployed, a node is off, one loses power and one is
 * rebooted; then all are, two at a time. The run prints and checks each event. Exit codes: 0
 * success, 1 a check failed.
 */
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { parseArgs } from "node:util";
import { type App, createApp, type TaskHandle, type TaskView } from "etask";
import { ClusterNode, Program } from "./processes.ts";
import { Report } from "./report.ts";

const RUN_MS_MAX = 220_000;
const WAIT = { timeout: "2m" } as const;
const MESSAGES = 500;

const isPast = (percent: number) => (task: TaskView) =>
  task.state === "running" && (task.progress?.percent ?? 0) >= percent;

/** The cluster. */
interface Stage {
  readonly app: App;
  readonly cluster: string;
  readonly report: Report;
  readonly nodes: readonly [ClusterNode, ClusterNode, ClusterNode];
  /** The URL of the API. */
  readonly api: string;
  /** Starts two workers, then stops the previous ones. */
  deploy(): Promise<void>;
}

/** Enqueues a task for a node by the API. */
async function ask({ api, app }: Stage, what: string): Promise<TaskHandle> {
  const response = await fetch(`${api}/${what}`, { method: "POST" });
  const { id } = (await response.json()) as { id: string };
  return app.tasks.handle(id);
}

/** Waits until a task meets a condition. */
async function until(task: TaskHandle, fits: (view: TaskView) => boolean): Promise<TaskView> {
  for await (const view of task.watch()) if (fits(view)) return view;
  throw new Error(`Task ${task.id} has ended without meeting the condition.`);
}

/** The workers are replaced while a disk is formatted. */
async function deploy(stage: Stage): Promise<void> {
  const { report, nodes } = stage;
  const format = await ask(stage, "node-1/disk.format?device=sda");
  await until(format, isPast(30));
  report.say("new workers are deployed");
  await stage.deploy();
  await format.result(WAIT);
  const begun = nodes[0].count("starts to format sda");
  report.check("the format continued, and did not start again", begun === 1);
}

/** Formats a disk on a node that is off. */
async function turnOn(stage: Stage): Promise<void> {
  const { report, nodes } = stage;
  const format = await ask(stage, "node-3/disk.format?device=sda");
  const { waitsFor = "" } = await until(format, (task) => task.waitsFor !== undefined);
  report.check(`a task for node-3 waits: ${waitsFor}`, waitsFor.includes("node-3"));
  await nodes[2].on();
  await format.result(WAIT);
  const { attempt } = await format.state();
  report.check("it ran when node-3 was back, in its first attempt", attempt === 1);
}

/** A node loses power while it formats a disk. */
async function losePower(stage: Stage): Promise<void> {
  const { report, nodes } = stage;
  const format = await ask(stage, "node-2/disk.format?device=sda");
  await until(format, isPast(30));
  report.say("node-2 loses power");
  await nodes[1].losePower();
  await format.result(WAIT);
  const [lost] = (await format.state()).attempts;
  const { code = "" } = lost?.error ?? {};
  const isLost = ["AGENT_GONE", "AGENT_RESTARTED"].includes(code);
  report.check(`the format was lost (${code}), and started again`, isLost);
}

/** A running task is cancelled. */
async function cancel(stage: Stage): Promise<void> {
  const { report, nodes } = stage;
  const format = await ask(stage, "node-1/disk.format?device=sdb");
  await until(format, isPast(30));
  await format.cancel({ reason: "the disk is still needed" });
  await format.settle(WAIT);
  const told = nodes[0].count("aborts the format of sdb: cancelled");
  report.check("a cancel reached node-1 in the middle of a disk", told === 1);
}

/** A reboot is enqueued while the node formats a disk. */
async function reboot(stage: Stage): Promise<void> {
  const { report, nodes } = stage;
  const format = await ask(stage, "node-2/disk.format?device=sdb");
  await until(format, isPast(10));
  const reboot = await ask(stage, "node-2/node.reboot");
  await reboot.result(WAIT);
  const { state, attempt } = await format.state();
  report.check("a reboot waited for the disk", state === "succeeded" && attempt === 1);
  report.check("node-2 was rebooted once, and is back", nodes[1].count("reboots") === 1);
}

/** The agent of a node is replaced by a newer one. */
async function upgrade(stage: Stage): Promise<void> {
  const { report, nodes } = stage;
  const upgrade = await ask(stage, "node-1/node.upgrade?version=1.1");
  const version = await upgrade.result(WAIT);
  const upgrades = nodes[0].count("upgrades to 1.1");
  report.check(`node-1 was upgraded once, to ${version}`, upgrades === 1 && version === "1.1");
}

/** A node scrubs a disk, and then gets other work. */
async function scrub(stage: Stage): Promise<void> {
  const { report, nodes } = stage;
  const scrub = await ask(stage, "node-3/disk.scrub?device=sda");
  await until(scrub, isPast(10));
  const format = await ask(stage, "node-3/disk.format?device=sdb");
  await format.result(WAIT);
  report.check("a scrub was preempted", nodes[2].count("aborts the scrub of sda: preempted") > 0);
  await scrub.result(WAIT);
  report.check("and ran later", (await scrub.state()).attempt === 1);
}

/** All nodes are rebooted and checked, two at a time; one of them is off at first. */
async function rollOut({ app, cluster, report, nodes }: Stage): Promise<void> {
  await nodes[0].off("SIGTERM");
  const before = nodes.map((node) => node.count("reboots"));
  const reboots = () => nodes.map((node, at) => node.count("reboots") - (before[at] ?? 0)).join();
  const { items } = await app.agents.nodes({ labels: { cluster } });
  const until = new Date(Date.now() + 3_600_000).toISOString();
  const input = { nodes: items.map(({ name }) => name), until };
  const { id } = await app.tasks.enqueue("cluster.rollout", input, { idPrefix: `${cluster}/` });
  const last = `${id}/node.renew.00002`;
  while ((await app.tasks.get(last))?.state !== "succeeded") await sleep(100);
  report.check("a rollout went past node-1, which is off", reboots() === "0,1,1");
  await nodes[0].on();
  await app.tasks.handle(id).result(WAIT);
  report.check("and ended when each node was rebooted once", reboots() === "1,1,1");
}

/** The nightly checks. */
async function checkDisks({ app, cluster, report }: Stage): Promise<void> {
  const night = await app.schedules.trigger(`${cluster}-nightly`);
  const checks = (await night.result(WAIT)) as string[];
  const results = await Promise.all(checks.map((id) => app.tasks.handle(id).result(WAIT)));
  report.check(`${results.length} disks are healthy`, results.length === 6);
}

async function sendMessages({ api, app, cluster, report }: Stage): Promise<void> {
  const to = Array.from({ length: MESSAGES }, (_each, index) => `person-${index}`);
  const body = JSON.stringify({ to, text: "node-1 is full" });
  const response = await fetch(`${api}/messages`, { method: "POST", body });
  const ids = (await response.json()) as string[];
  await Promise.all(ids.map((id) => app.tasks.handle(id).result(WAIT)));
  const { items } = await app.tasks.list({ prefix: `${cluster}/messages/`, limit: 1_000 });
  report.check(`${items.length} messages are sent`, items.length === MESSAGES);
}

/** The tasks of a node share a prefix of their ids. */
async function look({ api, report }: Stage): Promise<void> {
  const response = await fetch(`${api}/node-1`);
  const states = ((await response.json()) as { state: string }[]).map(({ state }) => state);
  const succeeded = states.filter((state) => state === "succeeded").length;
  const text = `of ${states.length} tasks for node-1 ${succeeded} have succeeded, one was cancelled`;
  report.check(text, states.length === 5 && succeeded === 4 && states.includes("cancelled"));
}

async function play(stage: Stage): Promise<void> {
  await deploy(stage);
  await Promise.all([turnOn(stage), losePower(stage), cancel(stage)]);
  await Promise.all([reboot(stage), upgrade(stage), scrub(stage)]);
  await Promise.all([checkDisks(stage), sendMessages(stage)]);
  await look(stage);
  await rollOut(stage);
}

async function run(store: string, report: Report): Promise<void> {
  const cluster = `cluster-${process.pid}`;
  const env = { ETASK_STORE: store, CLUSTER: cluster, PORT: "0" };
  const say = (line: string) => report.say(line);
  const newNode = (name: string) => new ClusterNode(name, env, say);
  const nodes = [newNode("node-1"), newNode("node-2"), newNode("node-3")] as const;
  const api = new Program("./api.ts", [], env, () => {});
  let workers: readonly Program[] = [];
  const deploy = async () => {
    const before = workers;
    workers = [1, 2].map(() => new Program("./worker.ts", [], env, () => {}));
    await Promise.all(workers.map((worker) => worker.says(/takes tasks/)));
    await Promise.all(before.map((worker) => worker.end("SIGTERM")));
  };
  await using app = await createApp({ store, beat: false });
  try {
    const [, url = ""] = await api.says(/^api at (.+)$/);
    await Promise.all([nodes[0].on(), nodes[1].on(), deploy()]);
    await play({ app, cluster, report, nodes, api: url, deploy });
    await app.schedules.remove(`${cluster}-nightly`);
    await Promise.all(nodes.map((node) => node.off("SIGTERM")));
    await Promise.all([api, ...workers].map((program) => program.end("SIGTERM")));
    await app.tasks.removeMany({ prefix: cluster });
  } finally {
    await Promise.all(nodes.map((node) => node.off("SIGKILL")));
    await Promise.all([api, ...workers].map((program) => program.end("SIGKILL")));
  }
}

const { values } = parseArgs({ options: { store: { type: "string" } } });
const report = new Report();
const directory = await mkdtemp(join(tmpdir(), "etask-fleet-"));
// Unreferenced, so that it only ends a run that hangs.
setTimeout(() => {
  console.error(`The run was not done after ${RUN_MS_MAX / 1_000} s.`);
  process.exit(1);
}, RUN_MS_MAX).unref();
try {
  const store = values.store ?? (process.env.ETASK_STORE || `embedded:${join(directory, "store")}`);
  await run(store, report);
  report.say(report.findings.length === 0 ? "all checks passed" : "some checks failed");
} finally {
  await rm(directory, { recursive: true, force: true });
}
if (report.findings.length > 0) process.exitCode = 1;
