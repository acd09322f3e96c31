/** The processes of a simulated fleet, what connects them, and the checks that observe them. */
import { AgentDirectory } from "../../src/kinds/rpc/agent-directory.ts";
import { chanceFor } from "../engine/chance.ts";
import { Scheduler } from "../engine/scheduler.ts";
import { Trace } from "../engine/trace.ts";
import { Network } from "../network/network.ts";
import { Actor, type ActorWorld } from "../world/actor.ts";
import { Ledger } from "../world/ledger.ts";
import type { Role } from "../world/plan-data.ts";
import { CallCheck } from "./call-check.ts";
import { CommandCheck } from "./command-check.ts";
import { EndCheck } from "./end-check.ts";
import { Journal } from "./journal.ts";
import { FleetLimitCheck } from "./limit-check.ts";
import { type NodeWorld, SimNode } from "./node.ts";
import { fleetTasks } from "./tasks.ts";
import { Wires } from "./wires.ts";

/** One world. */
export interface Fleet extends NodeWorld {
  readonly scheduler: Scheduler;
  readonly nodes: readonly SimNode[];
  readonly workers: readonly Actor[];
  /** The operator's process that has the definitions of the tasks. */
  readonly producer: Actor;
  /** The operator's process that has none. */
  readonly cli: Actor;
  readonly checks: {
    readonly calls: CallCheck;
    readonly limits: FleetLimitCheck;
    readonly commands: CommandCheck;
    readonly ends: EndCheck;
  };
}

/** Creates the fleet of a seed, and starts nothing. Each node gets one of `callsMax`. */
export function createFleet(seed: number, callsMax: readonly number[]): Fleet {
  const chance = chanceFor(seed, "fleet");
  const scheduler = new Scheduler(chanceFor(seed, "order"), new Trace());
  const network = new Network(scheduler, seed);
  const wires = new Wires(scheduler, chanceFor(seed, "wires"));
  const journal = new Journal(scheduler);
  network.listen((batch) => journal.step(batch));
  const world = { seed, network, wires, journal };
  const concurrency = chance.pick([2, 10]);
  const options = { concurrency, drain: "1s", leaseTtl: "3s", idle: false } as const;
  return {
    ...world,
    scheduler,
    nodes: ["n1", "n2", "n3"].map((name) => new SimNode(world, name, chance.pick(callsMax))),
    workers: ["w1", "w2", "w3"]
      .slice(0, 1 + chance.below(3))
      .map((name) => createActor(world, name, { kind: "worker", options, beat: true })),
    producer: createActor(world, "producer", { kind: chance.pick(["producer", "beat"]) }),
    cli: createActor(world, "cli", { kind: "producer" }, () => []),
    checks: {
      calls: new CallCheck(journal, network.storage),
      limits: new FleetLimitCheck(journal),
      commands: new CommandCheck(journal, network.storage),
      ends: new EndCheck(journal, network),
    },
  };
}

/** Runs the world for `ms`, or until `holds` returns true or an invariant is broken. */
export async function runUntil(fleet: Fleet, ms: number, holds?: () => boolean): Promise<void> {
  const { scheduler, journal } = fleet;
  const end = scheduler.now + ms;
  const hasFailed = () => journal.findings.length > 0;
  while (scheduler.now < end && !hasFailed() && !holds?.()) {
    await scheduler.run(Math.min(end, scheduler.now + 500), hasFailed);
  }
}

function createActor(world: NodeWorld, name: string, role: Role, define = fleetTasks): Actor {
  const program: ActorWorld["program"] = (life) => {
    const { clock, random, process } = life;
    const dial = world.wires.dialFor(process);
    return {
      tasks: define(life, world.journal),
      opened: ({ checkedStore }) => AgentDirectory.of(checkedStore, { clock, random, dial }),
    };
  };
  return new Actor({ ...world, ledger: new Ledger(), program }, name, role);
}
