/**
 * Checks liveness after the faults. The operator repairs or forgets each broken node, and resumes
 * the drained ones. Then every task must end, and no permit may be left.
 */
import type { App } from "../../src/app/app.ts";
import { prefixRange } from "../../src/store/range.ts";
import { isHeartbeatKey } from "../../src/task/keys/keyspace.ts";
import { acceptanceIn } from "../../src/task/nodes/acceptances.ts";
import { type Chance, chanceFor } from "../engine/chance.ts";
import type { Invariant } from "../oracle/finding.ts";
import { type Fleet, runUntil } from "./fleet.ts";
import type { Operator } from "./operator.ts";
import { callsAgent, mayRunOn, namesNode } from "./tasks.ts";

const WAIT_MS_MAX = 600_000;
const ROUND_MS = 3_000;
/** Nothing under these prefixes is needed when all tasks have ended. */
const TRANSIENT = [
  ...["accepted/", "permit/", "held/", "call/", "expected/"],
  ...["restart/", "unreachable/", "reclaimed/"],
];

/** Runs a fleet until all is over, and reports what does not end. */
export async function recover(fleet: Fleet, operator: Operator): Promise<void> {
  const { journal, scheduler, producer } = fleet;
  await expectNone(fleet, "A11", "it outlasts its `within`", () => shortReboots(fleet));
  await expectNone(fleet, "A13", "it waits for a drained node", () => runnableServices(fleet));
  const chance = chanceFor(fleet.seed, "recovery");
  // Reboots that are still waiting may break further nodes.
  const round = async () => {
    await operator.run("repair", () => repairNodes(fleet, operator, chance));
    scheduler.after(ROUND_MS, round);
  };
  void round();
  await expectNone(fleet, "I15", "it does not end", () => journal.openTasks().map(({ id }) => id));
  await expectNone(fleet, "I14", "it is left", () => transientKeys(fleet));
  let isListed = false;
  void operator.run("list", async () => {
    const app = producer.app as App;
    for (const view of await operator.list(app)) {
      fleet.checks.calls.checkResult(view);
      const { lines } = await app.tasks.log(view.id);
      fleet.checks.calls.checkLog(
        view,
        lines.map(({ text }) => text),
      );
    }
    isListed = true;
  });
  await expectNone(fleet, "I15", "it does not return", () => (isListed ? [] : ["list"]));
}

async function expectNone(fleet: Fleet, invariant: Invariant, what: string, left: () => string[]) {
  await runUntil(fleet, WAIT_MS_MAX, () => left().length === 0);
  if (fleet.journal.findings.length > 0) return;
  for (const subject of left()) fleet.journal.fail(invariant, subject, what);
}

/** The reboots that must end soon, even if their nodes stay down. */
function shortReboots({ journal }: Fleet): string[] {
  const reboots = journal.openTasks().filter(({ id, job, generation }) => {
    const run = [...journal.down.values()].find((each) => each.id === id);
    return run?.generation === generation && job.withinMs < WAIT_MS_MAX;
  });
  return reboots.map(({ id }) => id);
}

/** The tasks that must run even if their nodes stay drained. */
function runnableServices({ journal, nodes }: Fleet): string[] {
  const intact = nodes.filter(({ isBroken }) => !isBroken).map(({ name }) => name);
  return journal
    .openTasks()
    .filter((task) => task.kind === "service" && intact.some((name) => mayRunOn(task, name)))
    .map(({ id }) => id);
}

async function repairNodes(fleet: Fleet, operator: Operator, chance: Chance): Promise<void> {
  const { nodes } = fleet;
  const app = fleet.producer.app as App;
  const { items } = await app.agents.nodes();
  // A task that chooses its node by labels outlasts a forgotten one, so it needs another.
  for (const task of fleet.journal.openTasks().filter(({ kind }) => callsAgent(kind))) {
    const chosen = nodes.filter(({ name }) => mayRunOn(task, name) && !namesNode(task, name));
    if (chosen.length > 0 && chosen.every(({ isBroken }) => isBroken)) chance.pick(chosen).repair();
  }
  for (const node of nodes) {
    const view = items.find(({ name }) => name === node.name);
    if (view?.drain) await app.agents.resume(node.name);
    if (!node.isBroken) continue;
    if (!view) await cancelLeftovers(fleet, app, node.name);
    else if (view.state !== "off") continue;
    else if (chance.happens(0.3)) node.repair();
    else await operator.forget(app, node);
  }
}

/** Cancels the tasks of a forgotten node that were kept, or came later. */
async function cancelLeftovers({ journal, checks }: Fleet, app: App, node: string): Promise<void> {
  for (const task of journal.openTasks()) {
    if (!namesNode(task, node)) continue;
    if (!checks.commands.isCancelledByForget(task, Infinity)) await app.tasks.cancel(task.id);
  }
}

function transientKeys({ network }: Fleet): string[] {
  const entries = TRANSIENT.flatMap((each) => network.storage.range(prefixRange(each), {}).entries);
  // The record of a lost call stays for a day, in case its result comes.
  const left = entries.filter((entry) => acceptanceIn(entry)?.record.end?.is !== "lost");
  return left.map(({ key }) => key).filter((key) => !isHeartbeatKey(key));
}
