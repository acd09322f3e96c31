import { SPACE_POLL_MS } from "../../src/broker/space/space-gauge.ts";
import { del } from "../../src/store/part.ts";
import { isHeartbeatKey, WORKERS_RANGE } from "../../src/task/keys/keyspace.ts";
import type { Chance } from "../engine/chance.ts";
import { CALL_MS_MAX, type Network } from "../network/network.ts";
import type { Actor } from "./actor.ts";
import type { Accident, AccidentKind, Incident } from "./plan-data.ts";

/** Whom an accident holds up. An actor records its own death and its wrong clock. */
const OF_ONE: readonly AccidentKind[] = ["pause", "mute", "deafen", "cut off"];
const OF_ALL: readonly AccidentKind[] = ["outage", "fill", "end a lease", "delete a worker"];
/** These last until the caller gives up the last request that they have lost. */
const LOSE_REQUESTS: readonly AccidentKind[] = ["mute", "deafen", "cut off", "outage"];

/** A process to which something can happen. */
export type Victim = Pick<Actor, "name" | "process" | "start" | "stop" | "kill" | "setSkew">;

/** Causes the incidents of a plan and repairs them afterwards. */
export class Incidents {
  /** Largest difference so far between any two clocks. */
  skewMsMax = 0;
  readonly #range = { least: 0, most: 0 };
  readonly #network: Network;
  readonly #actors: ReadonlyMap<string, Victim>;
  readonly #chance: Chance;

  constructor(network: Network, actors: ReadonlyMap<string, Victim>, chance: Chance) {
    this.#network = network;
    this.#actors = actors;
    this.#chance = chance;
  }

  happen(incident: Incident): void {
    if ("on" in incident) this.#network.aims = [...this.#network.aims, incident];
    else this.befall(incident);
  }

  befall({ kind, actor: name, ms, refuses = false }: Accident): void {
    const actor = this.#actors.get(name);
    if (!actor) return;
    const { scheduler, storage } = this.#network;
    const until = scheduler.now + ms;
    const { process } = actor;
    scheduler.note(`incident: ${kind} ${name} ${ms.toFixed(0)}`);
    this.#network.count(kind);
    // Work that waits for space goes on after the next measurement, and its own next poll.
    const lagMs = kind === "fill" && this.#network.hasSmallQuota ? 3 * SPACE_POLL_MS : 0;
    const lastsMs = LOSE_REQUESTS.includes(kind) ? ms + CALL_MS_MAX : ms + lagMs;
    if (OF_ALL.includes(kind)) this.#network.recorder.fault(kind, lastsMs);
    if (OF_ONE.includes(kind)) this.#network.recorder.fault(kind, lastsMs, process?.name ?? name);
    switch (kind) {
      case "kill":
        actor.kill();
        this.#startLater(actor, ms);
        return;
      case "restart":
        actor.stop().then(
          () => this.#startLater(actor, ms),
          () => {},
        );
        return;
      case "pause":
        if (process) process.pausedUntil = until;
        return;
      case "mute":
        if (process) process.mutedUntil = until;
        return;
      case "deafen":
        if (process) process.deafUntil = until;
        return;
      case "cut off":
        cutOff(actor, until, refuses);
        return;
      case "outage":
        for (const each of this.#actors.values()) cutOff(each, until, refuses);
        return;
      case "skew":
        this.#skew(actor, Math.round(ms));
        return;
      case "compact":
        this.#network.compact(Math.max(0, storage.revision - this.#chance.below(20)));
        return;
      case "end a lease":
        this.#endLease();
        return;
      case "delete a worker":
        this.#deleteWorker();
        return;
      case "fill":
        this.#fill(ms);
        return;
      case "forbid to compact":
        this.#network.mayCompact = false;
    }
  }

  /** Largest difference so far between any two readings of clocks, even at different times. */
  get skewRangeMs(): number {
    return this.#range.most - this.#range.least;
  }

  /** Whether all processes are running and reachable. */
  get over(): boolean {
    const { now } = this.#network.scheduler;
    return [...this.#actors.values()].every(({ process }) => {
      const { mutedUntil = 0, deafUntil = 0, pausedUntil = 0 } = process ?? {};
      return Math.max(mutedUntil, deafUntil, pausedUntil) <= now;
    });
  }

  /** Repairs everything that does not end by itself. */
  heal(): void {
    this.#network.usedShare = 0;
    this.#network.mayCompact = true;
    this.#network.aims = [];
    for (const actor of this.#actors.values()) actor.setSkew(0);
  }

  #fill(ms: number): void {
    const network = this.#network;
    const use = (share: number) => () => {
      network.usedShare = share;
    };
    network.usedShare = network.hasSmallQuota ? 0.8 : this.#chance.pick([0.6, 0.85, 0.9]);
    // Work waits only if the store goes on filling after it has begun to refuse tasks.
    if (network.hasSmallQuota) {
      network.scheduler.after(ms / 3, use(this.#chance.pick([0.83, 0.86, 0.9, 0.95])));
    }
    network.scheduler.after(ms, use(0));
  }

  #startLater(actor: Victim, ms: number): void {
    this.#network.scheduler.after(ms, () => actor.start());
  }

  #skew(actor: Victim, ms: number): void {
    actor.setSkew(ms);
    this.#range.least = Math.min(this.#range.least, ms);
    this.#range.most = Math.max(this.#range.most, ms);
    const skews = [...this.#actors.values()].map(({ process }) => process?.skewMs ?? 0);
    this.skewMsMax = Math.max(this.skewMsMax, apart(skews));
  }

  /** Imitates a server bug: a lease ends although it is renewed. */
  #endLease(): void {
    const { leases, storage } = this.#network;
    if (leases.length > 0) storage.revoke(this.#chance.pick(leases));
  }

  /** As if somebody had emptied the store: the worker's lease lives on. */
  #deleteWorker(): void {
    const { storage } = this.#network;
    const keys = storage.range(WORKERS_RANGE, {}).entries.map(({ key }) => key);
    const workers = keys.filter((key) => !isHeartbeatKey(key));
    if (workers.length > 0) {
      storage.commit([{ guards: [], writes: [del(this.#chance.pick(workers))] }]);
    }
  }
}

function apart(skews: readonly number[]): number {
  return Math.max(0, ...skews) - Math.min(0, ...skews);
}

function cutOff({ process }: Victim, until: number, refuses: boolean): void {
  if (!process) return;
  process.refusedUntil = refuses ? until : 0;
  process.mutedUntil = until;
  process.deafUntil = until;
}
