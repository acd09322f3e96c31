import type { Actor } from "./actors/actor.ts";
import type { Fault, FaultWorld } from "./targets/target.ts";

const SKEW_MS_MAX = 20_000;
const DAY_MS = 86_400_000;

/** Faults of processes. Dead ones are restarted when the fault is repaired. */
export function processFaults(actors: readonly Actor[]): Fault[] {
  const pick = ({ chance }: FaultWorld) => chance.pick(actors);
  const beats = actors.filter(({ role }) => role.kind === "beat");
  const heal = (actor: Actor) => async () => {
    actor.start();
    await actor.ready();
  };
  return [
    {
      kind: "process killed",
      begin: async (world) => {
        const actor = pick(world);
        await actor.kill();
        return { what: actor.name, heal: heal(actor) };
      },
    },
    {
      kind: "process frozen",
      begin: async (world) => {
        const actor = pick(world);
        actor.freeze();
        return { what: actor.name, heal: async () => actor.thaw() };
      },
    },
    {
      kind: "process frozen, then killed",
      begin: async (world) => {
        const actor = pick(world);
        actor.freeze();
        return { what: actor.name, heal: () => actor.restart() };
      },
    },
    {
      kind: "process restarted",
      begin: async (world) => {
        const actor = pick(world);
        const stopped = actor.stop();
        const again = async () => {
          await stopped;
          await heal(actor)();
        };
        return { what: actor.name, heal: again };
      },
    },
    {
      kind: "clock moved",
      begin: async (world) => {
        const actor = pick(world);
        const ms = Math.round(world.chance.between(-SKEW_MS_MAX, SKEW_MS_MAX));
        actor.skew(ms);
        return { what: `${actor.name} by ${ms} ms`, heal: async () => actor.skew(0) };
      },
    },
    ...(beats.length > 0 ? [leapOf(beats)] : []),
  ];
}

/**
 * A clock is days ahead, which must have no effect. Only Beats get this fault, because other
 * processes would legitimately postpone tasks by as much.
 */
function leapOf(beats: readonly Actor[]): Fault {
  return {
    kind: "clock leapt",
    begin: async ({ chance }) => {
      const actor = chance.pick(beats);
      const days = 1 + chance.below(30);
      actor.skew(days * DAY_MS);
      return { what: `${actor.name} by ${days} d`, heal: async () => actor.skew(0) };
    },
  };
}
