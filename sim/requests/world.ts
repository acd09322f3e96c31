/** The processes of a world with requests, their database, and what goes wrong in it. */
import type { App } from "../../src/app/app.ts";
import type { Codec, CodecContext } from "../../src/task/codec/codec.ts";
import type { BaseTask } from "../../src/task/define/task.ts";
import { chanceFor } from "../engine/chance.ts";
import { Scheduler } from "../engine/scheduler.ts";
import { Trace } from "../engine/trace.ts";
import { FAULTS, NO_FAULTS } from "../network/faults.ts";
import { Network } from "../network/network.ts";
import { Actor, type ActorWorld, type SimLife } from "../world/actor.ts";
import { Incidents } from "../world/incidents.ts";
import { Ledger } from "../world/ledger.ts";
import type { Role } from "../world/plan-data.ts";
import { Database } from "./database.ts";
import { Journal, OPERATOR } from "./journal.ts";
import type { Hindrances } from "./order-check.ts";
import { otherTasks, tenantTasks } from "./tasks.ts";

const ACCIDENTS = [
  ...(["kill", "kill", "kill", "restart", "pause", "mute", "deafen", "cut off"] as const),
  ...(["outage", "end a lease", "compact"] as const),
];
const DURATIONS_MS = [200, 2_000, 7_000];
const WORKER: Role = {
  kind: "worker",
  options: { concurrency: 10, drain: "1s", leaseTtl: "6s", idle: false },
  beat: true,
};

/** One world. */
export interface World extends Hindrances {
  readonly seed: number;
  readonly scheduler: Scheduler;
  readonly network: Network;
  readonly database: Database;
  readonly journal: Journal;
  /** Their tags. */
  readonly tenants: readonly string[];
  readonly producers: readonly Actor[];
  readonly workers: readonly Actor[];
  readonly operator: Actor;
  readonly definitions: WeakMap<App, readonly BaseTask[]>;
}

/** While a tenant's key is unavailable, in the processes whose names begin with `where`. */
interface KeyOutage {
  readonly tenant: string;
  readonly where: string;
  readonly from: number;
  readonly until: number;
}

/**
 * Creates the world of a seed, and starts nothing. Odd seeds have faults of the store and of
 * processes. In two of every four seeds, a tenant's key is unavailable during a part of `ms`.
 */
export function createWorld(seed: number, ms: number): World {
  const chance = chanceFor(seed, "world");
  const scheduler = new Scheduler(chanceFor(seed, "order"), new Trace());
  const network = new Network(scheduler, seed);
  const database = new Database(network.storage, {
    intake: chance.pick([2, 16]),
    found: chance.pick([2, 6, 2_000]),
    large: chance.pick([2, 50]),
  });
  network.database = database;
  const tenants = ["tenant:a", "tenant:b", "tenant:c"].slice(0, 2 + chance.below(2));
  const from = chance.between(0, ms / 2);
  const where = chance.pick(["", "", "w"]);
  const lack = {
    tenant: chance.pick(tenants),
    where,
    from,
    until: from + chance.between(0, 2 * ms),
  };
  const outage = seed % 4 >= 2 ? lack : undefined;
  const definitions = new WeakMap<App, readonly BaseTask[]>();
  const actor = (name: string, role: Role, define: (life: SimLife) => BaseTask[]) => {
    const program: ActorWorld["program"] = (life) => {
      const tasks = define(life);
      return { tasks, opened: (app) => definitions.set(app, tasks) };
    };
    const codecOf = (life: SimLife) => outage && codecWith(outage, life);
    return new Actor({ seed, network, ledger: new Ledger(), program, codecOf }, name, role);
  };
  const producer = { kind: "producer" } as const;
  return {
    ...{ seed, scheduler, network, database, tenants, definitions },
    journal: new Journal(network),
    producers: [actor("typed", producer, tenantTasks), actor("untyped", producer, () => [])],
    workers: [
      actor("w1", WORKER, tenantTasks),
      ...(chance.happens(0.4) ? [actor("w2", WORKER, chance.pick([tenantTasks, otherTasks]))] : []),
    ],
    operator: actor(OPERATOR, producer, chance.pick([tenantTasks, () => []])),
    hadFaultSince: (at) => network.recorder.wasDisturbed(at),
    lackedKeySince: (at) => outage !== undefined && from <= scheduler.now && at <= outage.until,
  };
}

/** Turns on faults of requests, and plans incidents for the first `ms`. */
export function planFaults(world: World, ms: number): void {
  const { seed, network, scheduler, journal } = world;
  const chance = chanceFor(seed, "faults");
  const faults = FAULTS.filter(() => chance.happens(0.3));
  const rates = faults.map((fault) => [fault, chance.between(0, 0.05)]);
  network.rates = { ...NO_FAULTS, ...Object.fromEntries(rates) };
  const actors = [...world.producers, ...world.workers, world.operator];
  const victims = new Map(actors.map((each) => [each.name, each]));
  const incidents = new Incidents(network, victims, chanceFor(seed, "incidents"));
  const hit = (afterMs: number, actor: string) => {
    const incident = { kind: chance.pick(ACCIDENTS), actor, ms: chance.pick(DURATIONS_MS) };
    scheduler.after(afterMs, () => incidents.happen({ ...incident, at: scheduler.now }));
  };
  for (let count = chance.below(5); count > 0; count -= 1) {
    hit(chance.between(200, ms), chance.pick(actors).name);
  }
  // By chance alone, hardly any incident hits a process while it carries out requests.
  journal.events.on("consume", () => {
    const [actor = ""] = network.writer?.process.name.split(".") ?? [];
    if (scheduler.now < ms && chance.happens(0.05)) hit(chance.between(0, 3), actor);
  });
}

function codecWith({ tenant, where, from, until }: KeyOutage, { clock, process }: SimLife): Codec {
  const convert = (bytes: Uint8Array, { tags }: CodecContext) => {
    const isNow = from <= clock.monotonic() && clock.monotonic() < until;
    if (isNow && tags.includes(tenant) && process.name.startsWith(where)) {
      throw new Error(`The key of ${tenant} is unavailable.`);
    }
    return bytes.toReversed();
  };
  return { encode: convert, decode: convert };
}
