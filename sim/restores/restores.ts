/**
 * Returns the store of a world to earlier states.
 *
 * The plan says in advance which revisions will be lost, so the checks never get those
 * (`Network.listen`). They see one history without a gap, in which the processes that had seen more
 * have crashed at the last kept moment.
 */
import type { Revision } from "../../src/store/store.ts";
import { type Chance, chanceFor } from "../engine/chance.ts";
import type { Histories, Process } from "../network/network.ts";
import type { Exchange } from "../network/process-link.ts";
import type { Victim } from "../world/incidents.ts";
import { EpochCheck, leftByLostWorkers } from "./epoch-check.ts";
import { Link } from "./link.ts";
import { endOf, type Restore } from "./plan.ts";
import { checkRepeats } from "./repeat-check.ts";
import type { RestoredWorld } from "./restored-world.ts";

const JUMP = 100;
/** A process connects again, or is started again, within this time. */
const RECONNECT_MS_MAX = 1_000;
/** By then it has opened its app, too. */
const RETURN_MS = 2_000;
/** The restored leases of lost workers and Beats last for this time. */
const OLD_LEASES_MS = 30_000;
/** The longest lease, the grace for reclaimed tasks, and a search for lost workers. */
const RESCUE_MS_MAX = 180_000;

/** The restores of one world. Create it before any process. */
export class Restores implements Histories {
  /** By the name of their process. */
  readonly links: Map<string, Link> = new Map();
  /** When the store and the processes are back for the last time. */
  readonly endsAt: number;
  /** The number of restores so far. It identifies the history that the store has now. */
  history = 0;
  /** How the store fails now, if it does. */
  outage: "silent" | "refusing" | undefined;
  readonly #world: RestoredWorld;
  readonly #plan: readonly Restore[];
  readonly #chance: Chance;
  /** The last kept revision of each history, from the moment at which it is reached. */
  readonly #kept: Revision[] = [];

  constructor(world: RestoredWorld, plan: readonly Restore[]) {
    const { network, seed } = world;
    this.#world = world;
    this.#plan = plan;
    this.#chance = chanceFor(seed, "restarts");
    this.endsAt = Math.max(...plan.map(endOf)) + RETURN_MS;
    network.restores = this;
    const check = new EpochCheck(world, this);
    network.storage.listen((batch) => check.noteWorkers(batch));
    network.listen((batch) => check.step(batch));
    checkRepeats(world, this);
    for (const restore of plan) network.scheduler.after(restore.at, () => this.#begin(restore));
  }

  /** Whether what is written now will be lost. */
  get isLosing(): boolean {
    return this.#kept.length > this.history;
  }

  /** The number of restores whose last kept moment has passed. */
  get begun(): number {
    return this.#kept.length;
  }

  /** The last revision of a history that is kept; infinite while all are. */
  keptOf(history: number): Revision {
    return this.#kept[history] ?? Number.POSITIVE_INFINITY;
  }

  /** The verdict for a process that has seen a history up to a revision. */
  verdictFor(history: number, seen: Revision): "kept" | "lost" | "unknown" {
    if (seen > this.keptOf(history)) return this.#plan[history]?.isUnknown ? "unknown" : "lost";
    return seen > 0 && seen < this.#world.network.storage.compactRevision ? "unknown" : "kept";
  }

  /** Creates the driver's state for a new process. */
  connect(process: Process, exchange: Exchange): Link {
    const link = new Link(this.#world, this, process, exchange);
    this.links.set(process.name, link);
    return link;
  }

  /** E5. Call it after the faults; it runs the world until nothing is left. */
  async expectRescued(hasFailed: () => boolean): Promise<void> {
    const { scheduler, storage } = this.#world.network;
    await scheduler.run(this.endsAt, hasFailed);
    const end = scheduler.now + RESCUE_MS_MAX;
    while (!hasFailed() && leftByLostWorkers(storage).length > 0 && scheduler.now < end) {
      await scheduler.run(scheduler.now + 1_000, hasFailed);
    }
    if (hasFailed()) return;
    for (const key of leftByLostWorkers(storage)) this.#world.fail("E5", key, "it is left");
  }

  #begin(restore: Restore): void {
    const { network } = this.#world;
    const { scheduler, storage } = network;
    this.#kept.push(storage.revision);
    const restoreRows = network.database?.backUp();
    network.count("restore");
    network.recorder.fault("restore", restore.lostMs + restore.awayMs + OLD_LEASES_MS);
    scheduler.note(`incident: restore keeps @${storage.revision}: ${JSON.stringify(restore)}`);
    scheduler.after(restore.lostMs, () => {
      const killed = this.#fail(restore);
      scheduler.after(restore.awayMs, () => {
        restoreRows?.();
        this.#comeBack(restore, killed);
      });
    });
  }

  /** Returns the processes that it has killed. */
  #fail({ isSilent, restarts = 0 }: Restore): Victim[] {
    this.#world.network.scheduler.note("incident: the store is away");
    this.outage = isSilent ? "silent" : "refusing";
    const living = [...this.#world.victims()].filter(({ process }) => process?.dead === false);
    const killed = living.filter(() => this.#chance.happens(restarts));
    for (const victim of killed) victim.kill();
    return killed;
  }

  #comeBack({ repeats, endsLeases }: Restore, killed: readonly Victim[]): void {
    const { scheduler, storage, leases } = this.#world.network;
    const kept = this.keptOf(this.history);
    storage.restore(kept, repeats ? kept : storage.revision + JUMP);
    this.history += 1;
    this.outage = undefined;
    scheduler.note(`incident: the store is back @${storage.revision}`);
    if (endsLeases) for (const lease of leases) storage.revoke(lease);
    const soon = () => this.#chance.between(0, RECONNECT_MS_MAX);
    for (const victim of killed) scheduler.after(soon(), () => victim.start());
    for (const { process } of this.links.values()) {
      const reconnect = () => {
        for (const watch of [...process.watches]) watch.reconnect();
      };
      scheduler.after(soon(), reconnect, { life: process });
    }
  }
}
