/** Faults that no plan lists. */
import { Striker, type StrikerWorld } from "../aim/striker.ts";
import { planTactics, type Tactics } from "../aim/tactics.ts";
import { type Chance, chanceFor } from "../engine/chance.ts";
import { FAULTS, NO_FAULTS } from "../network/faults.ts";
import type { Network } from "../network/network.ts";
import type { Actor } from "./actor.ts";
import { Incidents } from "./incidents.ts";

const ACCIDENTS = ["kill", "kill", "restart", "pause", "cut off", "outage", "end a lease"] as const;

/** Turns on some faults of requests, and schedules up to four accidents within `withinMs`. */
export function planFaults(
  network: Network,
  actors: readonly Actor[],
  chance: Chance,
  withinMs: number,
): void {
  const { scheduler } = network;
  const faults = FAULTS.filter(() => chance.happens(0.3));
  const rates = faults.map((fault) => [fault, chance.between(0, 0.05)]);
  network.rates = { ...NO_FAULTS, ...Object.fromEntries(rates) };
  const incidents = new Incidents(
    network,
    new Map(actors.map((each) => [each.name, each])),
    chance,
  );
  for (let count = 1 + chance.below(4); count > 0; count -= 1) {
    const ms = chance.pick([200, 2_000, 7_000]);
    const incident = { kind: chance.pick(ACCIDENTS), actor: chance.pick(actors).name, ms };
    const happen = () => incidents.happen({ ...incident, at: scheduler.now });
    scheduler.after(chance.between(0, withinMs), happen);
  }
}

/** The tactics of a world that has rivals. */
export interface Rivalry extends Pick<StrikerWorld, "rival"> {
  readonly tactics: Tactics;
}

/** Rivals who make a `call` on each task that a moment concerns. */
export function rivalsCalling(
  { scheduler }: Network,
  seed: number,
  call: (id: string, chance: Chance) => void,
): Rivalry {
  const chance = chanceFor(seed, "rivals");
  const tactics = planTactics(chance);
  return {
    tactics: { ...tactics, first: [...tactics.first, "rival"] },
    rival: ({ tasks }) => {
      // In an event of its own: the code that has caused the moment is still running.
      for (const id of tasks) scheduler.after(0, () => call(id, chance));
      return tasks.length > 0;
    },
  };
}

/**
 * Aims faults for `withinMs`. A world without rivals has so many calls that a held commit meets
 * one.
 */
export function aimFaults(
  network: Network,
  actors: readonly Actor[],
  seed: number,
  withinMs: number,
  own?: Rivalry & Partial<Pick<StrikerWorld, "incidents">>,
): void {
  const chance = chanceFor(seed, "strikes");
  const victims = new Map(actors.map((each) => [each.name, each]));
  const incidents = new Incidents(network, victims, chance);
  const world = { network, incidents, actors: victims, rival: () => true, ...own };
  const striker = new Striker(world, own?.tactics ?? planTactics(chance), chance);
  network.observe = (moments) => striker.observe(moments);
  network.scheduler.after(withinMs, () => {
    network.observe = undefined;
    network.aims = [];
  });
}
