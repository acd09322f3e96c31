/** A node that fails every call beside nodes with long calls, and the check of retries: A22. */
import type { WatchBatch } from "../../src/store/store.ts";
import { agentKey } from "../../src/task/keys/keyspace.ts";
import { drainKey } from "../../src/task/keys/node-keys.ts";
import { agentIn } from "../../src/task/read/live-agents.ts";
import { chanceFor } from "../engine/chance.ts";
import type { Fleet } from "./fleet.ts";
import type { MethodRun } from "./journal.ts";
import type { SimNode } from "./node.ts";
import type { Operator } from "./operator.ts";
import { LACKS_SCRUB, mayRunOn } from "./tasks.ts";

/** The name of this incident, in traces and plans. */
export const FAILING_NODE = "a node fails every call";

const LONG_CALLS = 6;
const LONG_CALLS_MS = [14_000, 25_000];
/** By then every worker has seen a change of a node. */
const NOTICE_MS = 1_000;

/** Makes one node fail its calls for the first `ms`, and enqueues long calls for any node. */
export function planFailingNode(fleet: Fleet, operator: Operator, ms: number): void {
  const { seed, scheduler, network, nodes } = fleet;
  const chance = chanceFor(seed, "failing node");
  const node = chance.pick(nodes.filter(({ name }) => name !== LACKS_SCRUB));
  scheduler.note(`incident: ${FAILING_NODE} ${node.name}`);
  network.count(FAILING_NODE);
  node.isFailing = true;
  scheduler.after(ms, () => {
    node.isFailing = false;
  });
  for (let count = 0; count < LONG_CALLS; count += 1) {
    const [kind, callMs] = [chance.pick(["once", "scrub"]), chance.pick(LONG_CALLS_MS)];
    scheduler.after(chance.between(9_500, 12_000), () => void operator.enqueueLong(callMs, kind));
  }
}

/**
 * Checks that no retry returns to a node that has failed it while another one is only busy. It
 * needs a world without faults, in which the workers know what the store knows.
 */
export function checkRetries({ journal, network, nodes, wires }: Fleet): void {
  /** By node, since when it is registered and neither drained nor stopping. */
  const openSince = new Map<string, number>();
  const createdAt = new Map<string, number>();
  network.storage.listen((batch) => {
    for (const { name } of nodes.filter((node) => touches(batch, node))) {
      const entry = network.storage.get(agentKey(name));
      const isOpen = entry && !agentIn(entry)?.leaving && !network.storage.get(drainKey(name));
      if (!isOpen) openSince.delete(name);
      else if (!openSince.has(name)) openSince.set(name, journal.now);
    }
  });
  journal.events.on("change", ({ id }) => createdAt.set(id, createdAt.get(id) ?? journal.now));
  journal.events.on("reboot", ({ node }) => openSince.set(node, Number.POSITIVE_INFINITY));
  journal.events.on("begin", (run) => {
    const earlier = journal.runs.filter(({ id }) => id === run.id);
    if (!earlier.some((before) => hasFailedThere(before, run))) return;
    const knownAt = (createdAt.get(run.id) ?? 0) - NOTICE_MS;
    const untried = nodes.find(
      ({ name, address, process }) =>
        mayRunOn(run, name) &&
        process?.dead === false &&
        // A machine that replaces a rebooting one registers while the address is still silent.
        wires.silentUntil(address) <= knownAt &&
        (openSince.get(name) ?? Number.POSITIVE_INFINITY) <= knownAt &&
        !earlier.some(({ node }) => node === name),
    );
    if (!untried) return;
    const what = `it returns to ${run.node}, which has failed it, although ${untried.name} is open`;
    journal.fail("A22", run.id, what);
  });
}

function touches({ events }: WatchBatch, { name }: SimNode): boolean {
  return events.some(({ key }) => key === agentKey(name) || key === drainKey(name));
}

function hasFailedThere(before: MethodRun, { node, generation }: MethodRun): boolean {
  return before.node === node && before.generation === generation && before.isFailedByNode === true;
}
