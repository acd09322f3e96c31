/** Plans what goes wrong in a fleet: requests, connections, processes, clocks and machines. */
import { agentKey } from "../../src/task/keys/keyspace.ts";
import { drainKey } from "../../src/task/keys/node-keys.ts";
import { chanceFor } from "../engine/chance.ts";
import { FAULTS, NO_FAULTS } from "../network/faults.ts";
import { Incidents } from "../world/incidents.ts";
import type { Fleet } from "./fleet.ts";
import type { SimNode } from "./node.ts";

const ACCIDENTS = [
  ...(["kill", "kill", "restart", "restart"] as const),
  ...(["pause", "mute", "deafen", "cut off"] as const),
];
const RARE_ACCIDENTS = ["outage", "end a lease", "compact"] as const;
const NODE_ACCIDENTS = ["silence", "reset", "unregister"] as const;
const DURATIONS_MS = [200, 2_000, 6_000, 28_000];
const SKEWS_MS = [-7_200_000, -8_000, 8_000, 7_200_000];

type NodeAccident = "break" | (typeof NODE_ACCIDENTS)[number];

/** Turns on faults of requests, and plans incidents for the first `ms`. */
export function planFaults(fleet: Fleet, ms: number): void {
  const { seed, network, scheduler, nodes, workers } = fleet;
  const chance = chanceFor(seed, "faults");
  const faults = FAULTS.filter(() => chance.happens(0.25));
  const rates = faults.map((fault) => [fault, chance.between(0, 0.04)]);
  network.rates = { ...NO_FAULTS, ...Object.fromEntries(rates) };
  const victims = new Map([...workers, ...nodes].map((each) => [each.name, each]));
  const incidents = new Incidents(network, victims, chanceFor(seed, "incidents"));
  for (const { name } of nodes.filter(() => chance.happens(0.2))) {
    incidents.happen({ kind: "skew", actor: name, ms: chance.pick(SKEWS_MS), at: 0 });
  }
  for (let count = chance.below(10); count > 0; count -= 1) {
    const at = chance.between(500, ms);
    const lastsMs = chance.pick(DURATIONS_MS);
    scheduler.after(at, () => {
      if (chance.happens(0.4)) {
        const kind = chance.happens(0.1) ? "break" : chance.pick(NODE_ACCIDENTS);
        return hitNode(fleet, chance.pick(nodes), kind, lastsMs);
      }
      const kind = chance.happens(0.2) ? chance.pick(RARE_ACCIDENTS) : chance.pick(ACCIDENTS);
      incidents.happen({ kind, actor: chance.pick([...victims.keys()]), ms: lastsMs, at });
    });
  }
  // By chance alone, hardly any incident hits the start of a call, or a drain that waits.
  fleet.journal.events.on("accept", ({ agent }) => {
    if (scheduler.now > ms || !chance.happens(0.05)) return;
    const actor = chance.pick([agent, chance.pick(workers).name]);
    const incident = { kind: chance.pick(ACCIDENTS), actor, ms: chance.pick(DURATIONS_MS) };
    scheduler.after(chance.between(0, 5), () =>
      incidents.happen({ ...incident, at: scheduler.now }),
    );
  });
  network.storage.listen(({ events }) => {
    const node = nodes.find(({ name }) => events.some(({ key }) => key === drainKey(name)));
    if (!node || scheduler.now > ms || !chance.happens(0.3)) return;
    scheduler.after(chance.between(0, 200), () => hitNode(fleet, node, "unregister", 2_000));
  });
}

function hitNode(fleet: Fleet, node: SimNode, kind: NodeAccident, ms: number): void {
  const { scheduler, network, wires } = fleet;
  scheduler.note(`incident: ${kind} ${node.name} ${ms}`);
  network.count(kind);
  if (kind === "break") {
    node.isBroken = true;
    node.kill();
  } else if (kind === "unregister") {
    // Its methods continue, but it cannot register again for a while.
    const { lease } = network.storage.get(agentKey(node.name)) ?? {};
    if (lease) network.storage.revoke(lease);
    if (node.process) node.process.mutedUntil = scheduler.now + ms;
  } else wires[kind](node.address, ms);
}
