/** The events of the week, and what must be true after each. */
import { setTimeout as sleep } from "node:timers/promises";
import type { App, TaskHandle, TaskView } from "etask";
import type { Machine } from "./machine.ts";
import type { Report } from "./report.ts";

const WAIT = { timeout: "2m" } as const;
const MESSAGES = 500;

/** The cluster. */
interface Stage {
  readonly app: App;
  readonly cluster: string;
  readonly report: Report;
  readonly nodes: readonly [Machine, Machine, Machine, Machine];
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

/** Starts work on a disk, which stalls half-way until its `.stalled` file is removed. */
async function stall(stage: Stage, node: Machine, task: string, device: string) {
  node.write(`${device}.stalled`);
  const handle = await ask(stage, `${node.name}/${task}?device=${device}`);
  await until(handle, ({ progress }) => progress?.percent === 50);
  return handle;
}

/** The workers are replaced while a disk is formatted. */
async function deploy(stage: Stage): Promise<void> {
  const { report, nodes } = stage;
  const format = await stall(stage, nodes[0], "disk.format", "sda");
  report.say("new workers are deployed");
  await stage.deploy();
  nodes[0].remove("sda.stalled");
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
  const format = await stall(stage, nodes[1], "disk.format", "sda");
  report.say("node-2 loses power");
  await nodes[1].losePower();
  nodes[1].remove("sda.stalled");
  await format.result(WAIT);
  const [lost] = (await format.state()).attempts;
  const { code = "" } = lost?.error ?? {};
  const isLost = ["AGENT_GONE", "AGENT_RESTARTED"].includes(code);
  const begun = nodes[1].count("starts to format sda");
  report.check(`the format was lost (${code}), and started again`, isLost && begun === 2);
}

/** A running task is cancelled. */
async function cancel(stage: Stage): Promise<void> {
  const { report, nodes } = stage;
  const format = await stall(stage, nodes[0], "disk.format", "sdb");
  await format.cancel({ reason: "the disk is still needed" });
  await format.settle(WAIT);
  const told = nodes[0].count("aborts the format of sdb");
  report.check("a cancel reached node-1 in the middle of a disk", told === 1);
}

/** A reboot is enqueued while the node formats a disk. */
async function reboot(stage: Stage): Promise<void> {
  const { app, report, nodes } = stage;
  const format = await stall(stage, nodes[1], "disk.format", "sdb");
  const reboot = await ask(stage, "node-2/node.reboot");
  const why = async () => (await app.tasks.why(reboot.id)).reasons.map(({ text }) => text).join();
  while (!(await why()).includes("node-work")) await sleep(50);
  nodes[1].remove("sdb.stalled");
  await reboot.result(WAIT);
  const { state, attempt } = await format.state();
  report.check("a reboot waited for the format", state === "succeeded" && attempt === 1);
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
  const scrub = await stall(stage, nodes[2], "disk.scrub", "sda");
  const format = await ask(stage, "node-3/disk.format?device=sdb");
  await format.result(WAIT);
  report.check("a scrub was preempted", nodes[2].count("aborts the scrub of sda") > 0);
  nodes[2].remove("sda.stalled");
  await scrub.result(WAIT);
  report.check("and ran later", (await scrub.state()).attempt === 1);
}

/** node-1 loses a program, and gets a task for its rack because node-3 is busy. */
async function breakNode(stage: Stage): Promise<void> {
  const { app, cluster, report, nodes } = stage;
  report.say("node-1 is broken: it has lost a program");
  nodes[0].remove("verify-backup");
  const format = await stall(stage, nodes[2], "disk.format", "sdc");
  const { id } = await app.tasks.enqueue("backup.verify", undefined, { id: `${cluster}/backup` });
  const verify = app.tasks.handle(id);
  await until(verify, ({ attempts }) => attempts.some(({ error }) => error !== undefined));
  nodes[2].remove("sdc.stalled");
  const [result] = await Promise.all([verify.result(WAIT), format.result(WAIT)]);
  const { attempt, attempts } = await verify.state();
  const code = attempts[0]?.error?.code;
  report.check(`node-1 failed one attempt (${code})`, code === "COMMAND_NOT_FOUND");
  report.check(`the backup was ${result}`, result === "verified on node-3" && attempt === 2);
  nodes[0].install();
}

/** A disk is formatted, replaced, and formatted again. */
async function replaceDisk(stage: Stage): Promise<void> {
  const { report, nodes } = stage;
  const format = async (request: string) => {
    const task = await ask(stage, `node-4/disk.format?device=sdb&request=${request}`);
    await task.result(WAIT);
  };
  await format("ticket-81");
  await format("ticket-81");
  report.check("a repeated request formatted once", nodes[3].count("starts to format sdb") === 1);
  report.say("sdb of node-4 is replaced");
  nodes[3].remove("sdb");
  await format("ticket-82");
  report.check("a new request formatted the new disk", nodes[3].has("sdb"));
}

/** Starts a rollout. `reboots` lists how often each of its nodes has rebooted since. */
async function startRollout({ app, cluster }: Stage, request: string, nodes: readonly Machine[]) {
  const before = nodes.map((node) => node.count("reboots"));
  const reboots = () => nodes.map((node, at) => node.count("reboots") - (before[at] ?? 0)).join();
  const until = new Date(Date.now() + 3_600_000).toISOString();
  const renewals = nodes.map(({ name, rack }) => ({ node: name, rack, until }));
  const { id } = await app.tasks.enqueue("fleet.rollout", renewals, {
    id: `${cluster}/${request}`,
  });
  return { rollout: app.tasks.handle(id), reboots };
}

/** A rollout is cancelled while two nodes are down, and resumed when they are back. */
async function cancelAndResume(stage: Stage): Promise<void> {
  const { app, report, nodes } = stage;
  const down = () => nodes.filter((node) => !node.isUp);
  report.say("Thursday: a rollout is cancelled");
  for (const node of nodes) node.boots = false;
  const { rollout, reboots } = await startRollout(stage, "change-1", nodes);
  while (down().length < 2) await sleep(50);
  await rollout.cancel({ reason: "the cluster is too slow" });
  await rollout.settle(WAIT);
  const { used } = await app.limits.get("node-down");
  report.check("two nodes still count after the cancel", used === 2);
  for (const node of nodes) node.boots = true;
  await Promise.all(down().map((node) => node.on()));

  report.say("Friday: the rollout is resumed");
  await app.tasks.retry(rollout.id);
  await rollout.result(WAIT);
  report.check("the resumed rollout rebooted each node once", reboots() === "1,1,1,1");
}

/** node-1 does not survive a reboot, and blocks its rack until it is forgotten. */
async function loseNode(stage: Stage): Promise<void> {
  const { app, report, nodes } = stage;
  report.say("Saturday: node-1 never returns");
  nodes[0].write("broken");
  nodes[0].boots = false;
  const { rollout: first } = await startRollout(stage, "change-2", [nodes[0]]);
  await first.settle(WAIT);
  const reboot = await app.tasks.get(`${first.id}/node.renew.00000/node.reboot`);
  report.check("its reboot failed with AGENT_NOT_BACK", reboot?.error?.code === "AGENT_NOT_BACK");
  const format = await ask(stage, "node-1/disk.format?device=sdc");
  const { rollout, reboots } = await startRollout(stage, "change-3", nodes.slice(2));
  const last = `${rollout.id}/node.renew.00001`;
  while ((await app.tasks.get(last))?.state !== "succeeded") await sleep(50);
  report.check("the next rollout held back node-3, in the same rack", reboots() === "0,1");

  report.say("Sunday: node-1 is retired");
  nodes[0].isRetired = true;
  await app.agents.forget("node-1");
  await format.settle(WAIT);
  report.check("forget cancelled its waiting format", (await format.state()).state === "cancelled");
  await rollout.result(WAIT);
  report.check("and the rollout finished", reboots() === "1,1");
}

/** The nightly checks. */
async function checkDisks({ app, cluster, report }: Stage): Promise<void> {
  const night = await app.schedules.trigger(`${cluster}-nightly`);
  const checks = (await night.result(WAIT)) as string[];
  const results = await Promise.all(checks.map((id) => app.tasks.handle(id).result(WAIT)));
  report.check(`${results.length} disks are healthy`, results.length === 8);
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
  const text = `${succeeded} of ${states.length} tasks for node-1 succeeded, one was cancelled`;
  report.check(text, states.length === 5 && succeeded === 4 && states.includes("cancelled"));
}

/** Plays all seven days. */
export async function playWeek(stage: Stage): Promise<void> {
  stage.report.say("Monday: disks are formatted");
  await deploy(stage);
  await Promise.all([turnOn(stage), losePower(stage), cancel(stage)]);
  stage.report.say("Tuesday: a reboot, an upgrade, a scrub and a broken node");
  await Promise.all([reboot(stage), upgrade(stage), scrub(stage)]);
  await breakNode(stage);
  stage.report.say("Wednesday: a disk is replaced");
  await replaceDisk(stage);
  await Promise.all([checkDisks(stage), sendMessages(stage)]);
  await look(stage);
  await cancelAndResume(stage);
  await loseNode(stage);
}
