/**
 * # Faults that strike at the moments that matter
 *
 * By chance alone, a fault seldom meets the commit that it could break: most commits are ordinary
 * takes and ends. So a striker observes each moment, and prefers those whose shape is rare in this
 * world, such as a rescue, an undo or a retry. It knows no feature and no bug.
 *
 * After a first fault it watches the same tasks, whoever handles them now, and the same process.
 * A second fault then strikes one of their next moments: the resent commit, or the recovery.
 */
import type { Chance } from "../engine/chance.ts";
import type { Aim } from "../network/faults.ts";
import { ANSWER, type Network } from "../network/network.ts";
import type { Incidents, Victim } from "../world/incidents.ts";
import type { Moment } from "./moments.ts";
import { LIGHT, type MomentKind, RESENDS, STRIKES, type Strike, type Tactics } from "./tactics.ts";

/** The world in which a striker acts. */
export interface StrikerWorld {
  readonly network: Network;
  readonly incidents: Incidents;
  readonly actors: ReadonlyMap<string, Victim>;
  /** Lets a user act on what a moment concerns. Returns whether one has. */
  rival(moment: Moment): boolean;
}

/** A first fault, which a second one may follow. */
interface Wound {
  readonly tasks: readonly string[];
  readonly process: string;
  readonly until: number;
}

/** Reads are many, and most are harmless. So are the commits that concern no task. */
const WEIGHTS: Readonly<Record<MomentKind, number>> = { read: 0.3, send: 1, apply: 1, handle: 2 };
const NO_TASK_WEIGHT = 0.4;
/** The probabilities of a second fault at a moment of the same task, and of the same process. */
const FOLLOWS = { task: 0.4, process: 0.15 };
/** The share of the light faults that a second one may follow. */
const LIGHT_WOUNDS = 0.1;
/** Long enough for a lease to end and its tasks to be rescued. */
const FOLLOW_MS = 8_000;
/** With more, little work would get done. */
const HEAVY_STRIKES_MAX = 30;
/**
 * A fault finds little to break in an idle world, so this many changes of tasks precede the next.
 */
const CHANGES_BETWEEN = 10;

/** Nothing happens during an outage, so a world has few, and they end in time for a recovery. */
const OUTAGES: readonly Strike[] = ["outage", "blackout"];
const OUTAGES_MAX = 2;

/** A fault begins at most this long after its moment. */
export const STRIKE_MS_MAX = 2_000;

/** Aims the faults of a world. */
export class Striker {
  readonly #world: StrikerWorld;
  readonly #tactics: Tactics;
  readonly #chance: Chance;
  readonly #seen = new Map<string, number>();
  #wounds: Wound[] = [];
  #heavyStrikes = 0;
  #outages = 0;
  /** Since the last first fault that may have stopped a process. */
  #changes = CHANGES_BETWEEN / 2;
  #stoppedAt = 0;

  constructor(world: StrikerWorld, tactics: Tactics, chance: Chance) {
    this.#world = world;
    this.#tactics = tactics;
    this.#chance = chance;
  }

  /** Strikes at one of these simultaneous moments, or at none. */
  observe(moments: readonly Moment[]): void {
    const { now } = this.#world.network.scheduler;
    this.#wounds = this.#wounds.filter(({ until }) => until > now);
    for (const moment of moments)
      if (this.#strikesAgain(moment) || this.#strikesFirst(moment)) return;
  }

  #strikesFirst(moment: Moment): boolean {
    const { first, rate } = this.#tactics;
    const { kind, shape, tasks, process } = moment;
    const seen = (this.#seen.get(kind + shape) ?? 0) + 1;
    this.#seen.set(kind + shape, seen);
    const weight = WEIGHTS[kind] * (tasks.length > 0 ? 1 : NO_TASK_WEIGHT);
    const strike = this.#choose(first, moment);
    if (kind === "apply" && tasks.length > 0) this.#changes += 1;
    if (!strike) return false;
    const isLight = LIGHT.includes(strike);
    const stops = !isLight && !RESENDS.includes(strike);
    if (stops && !this.#mayStop(moment, seen)) return false;
    const probability =
      rate * (isLight ? 1 / Math.sqrt(seen) : weight * this.#rarity(strike, seen));
    if (!this.#chance.happens(probability) || !this.#strike(strike, moment)) return false;
    if (stops) [this.#changes, this.#stoppedAt] = [0, this.#world.network.scheduler.now];
    if (isLight && !this.#chance.happens(LIGHT_WOUNDS)) return true;
    this.#wounds.push({ tasks, process, until: this.#world.network.scheduler.now + FOLLOW_MS });
    return true;
  }

  /** A new shape may not come again, so it need not wait for other work. */
  #mayStop({ kind, tasks }: Moment, seen: number): boolean {
    const { calmMs } = this.#tactics;
    const sinceMs = this.#world.network.scheduler.now - this.#stoppedAt;
    const isNew = seen === 1 && tasks.length > 0 && kind !== "read";
    if (isNew && kind === "handle") return sinceMs >= calmMs / 2;
    return sinceMs >= calmMs && (isNew || this.#changes >= CHANGES_BETWEEN);
  }

  #rarity(strike: Strike, seen: number): number {
    return RESENDS.includes(strike) ? 1 / (2 * Math.sqrt(seen)) : 1 / (seen + 1);
  }

  #strikesAgain(moment: Moment): boolean {
    const wound = this.#wounds.find(({ tasks, process }) =>
      tasks.some((id) => moment.tasks.includes(id))
        ? this.#chance.happens(FOLLOWS.task)
        : process === moment.process && this.#chance.happens(FOLLOWS.process),
    );
    const strike = wound && this.#choose(this.#tactics.second, moment);
    if (!strike || !this.#strike(strike, moment)) return false;
    this.#wounds = this.#wounds.filter((each) => each !== wound);
    this.#world.network.count("second fault");
    return true;
  }

  #choose(among: readonly Strike[], { kind }: Moment): Strike | undefined {
    const possible = among.filter(
      (strike) =>
        (STRIKES[strike] as readonly MomentKind[]).includes(kind) &&
        (LIGHT.includes(strike) || this.#heavyStrikes < HEAVY_STRIKES_MAX) &&
        (!OUTAGES.includes(strike) || this.#outages < OUTAGES_MAX) &&
        !(strike === "stale" && this.#world.network.isLossless),
    );
    return possible.length > 0 ? this.#chance.pick(possible) : undefined;
  }

  #strike(strike: Strike, moment: Moment): boolean {
    const victim = this.#world.actors.get(moment.process.replace(/\.\d+$/, ""));
    if (victim?.process?.name !== moment.process) return false;
    if (!LIGHT.includes(strike)) this.#heavyStrikes += 1;
    if (OUTAGES.includes(strike)) this.#outages += 1;
    return this.#cause(strike, moment, victim);
  }

  #cause(strike: Strike, moment: Moment, victim: Victim): boolean {
    const chance = this.#chance;
    const { network, incidents } = this.#world;
    const aim = (kind: Aim["kind"], on: string, how?: Pick<Aim, "ms" | "resetMs" | "changes">) => {
      network.aims = [...network.aims, { kind, actor: victim.name, on, ...how }];
    };
    const befall = (kind: Parameters<Incidents["befall"]>[0]["kind"], ms: number) =>
      incidents.befall({ kind, actor: victim.name, ms, refuses: this.#tactics.refuses });
    // In an event of its own: the code that has caused the moment is still running.
    const after = (ms: number, action: () => void) => network.scheduler.after(ms, action);
    const soonMs = moment.kind === "handle" ? chance.pick([0, 50, 400, 1_200]) : 0;
    const downMs = chance.pick([200, 200, 200, 3_000, 9_000]);
    switch (strike) {
      case "rival":
        if (!this.#world.rival(moment)) return false;
        if (moment.kind === "send") aim("slow", moment.what, { ms: chance.pick([40, 40, 300]) });
        return true;
      case "hold": {
        const on = (moment.kind === "read" ? ANSWER : "") + moment.what;
        aim("slow", on, { ms: chance.pick([10, 50, 350]) });
        return true;
      }
      case "slow":
      case "slow answer": {
        const on = (strike === "slow" ? "" : ANSWER) + moment.what;
        aim("slow", on, { ms: chance.between(100, 2_900) });
        return true;
      }
      case "late":
      case "dropRequest":
      case "dropReply":
      case "refuse":
      case "full":
        aim(strike, moment.what);
        return true;
      case "reset":
        aim("dropReply", moment.what, { resetMs: chance.pick([1, 50, 400]) });
        return true;
      case "stale":
        aim(strike, moment.what, { changes: chance.pick([1, 2, Number.POSITIVE_INFINITY]) });
        return true;
      case "compact":
        network.count(strike);
        network.compact(network.storage.revision);
        return true;
      case "vanish": {
        const lastMs = chance.pick([0, 20, 500]) + soonMs;
        befall("mute", lastMs + 1);
        after(lastMs, () => befall("kill", downMs));
        return true;
      }
      case "posthumous":
        aim("late", moment.what);
        after(0, () => befall("kill", downMs));
        return true;
      case "outage":
      case "blackout":
        after(soonMs, () => befall("outage", chance.pick([500, 2_500, 4_000, 6_000])));
        if (strike === "outage") return true;
        after(soonMs + chance.pick([0, 500]), () => befall("kill", downMs));
        return true;
      case "kill":
      case "restart":
        after(soonMs, () => befall(strike, downMs));
        return true;
      default:
        after(soonMs, () => befall(strike, chance.pick([500, 2_500, 6_000, 12_000])));
        return true;
    }
  }
}
