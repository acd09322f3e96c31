/** An operator who runs `etask store upgrade` until the index is whole, under faults. */
import { isEtaskError } from "../../src/base/errors.ts";
import { upgradeLayout } from "../../src/task/processes/layout-upgrade.ts";
import { phaseOf } from "../lists/task-facts.ts";
import type { Process } from "../network/network.ts";
import type { RestoredWorld } from "../restores/restored-world.ts";
import { beginLife } from "../world/actor.ts";
import type { Upgrade } from "../world/plan-data.ts";

/** The time until the operator runs the command again. */
const AGAIN_MS = 700;

/** The upgrade of one world. */
export class Upgrader {
  readonly #world: Omit<RestoredWorld, "victims">;
  #lives = 0;
  /** The command that runs. */
  #process: Process | undefined;

  constructor(world: Omit<RestoredWorld, "victims">, { at, killedAfter = {} }: Upgrade) {
    const { scheduler, storage } = world.network;
    this.#world = world;
    scheduler.after(at, () => this.#run());
    if (killedAfter.ms !== undefined) scheduler.after(at + killedAfter.ms, () => this.#kill());
    let writes = 0;
    storage.listen(({ events }) => {
      const isOwn = this.#process && world.network.writer?.process === this.#process;
      if (!isOwn || events.some(({ key }) => key === "meta")) return;
      writes += 1;
      if (writes === killedAfter.writes) this.#kill();
    });
  }

  /** Whether the index is whole, and no restore will change that. */
  get isDone(): boolean {
    const { storage, restores, scheduler } = this.#world.network;
    return phaseOf(storage.get("meta")) === "whole" && scheduler.now >= (restores?.endsAt ?? 0);
  }

  #run(): void {
    const { network, fail } = this.#world;
    if (this.isDone) return;
    if (phaseOf(network.storage.get("meta")) === "whole") {
      this.#runLater();
      return;
    }
    this.#lives += 1;
    const { process, store, clock } = beginLife(this.#world, `upgrader.${this.#lives}`, 0);
    this.#process = process;
    network.scheduler.note(`incident: ${process.name} upgrades the store`);
    network.count("upgrade");
    void upgradeLayout(store, { clock })
      .catch((error: unknown) => {
        if (!isEtaskError(error)) fail("I15", process.name, `it threw ${error}`);
      })
      .then(() => this.#end(process));
  }

  #kill(): void {
    if (!this.#process) return;
    this.#world.network.scheduler.note(`incident: ${this.#process.name} is killed`);
    this.#world.network.count("upgrade killed");
    this.#end(this.#process);
  }

  #end(process: Process): void {
    if (process.dead) return;
    process.dead = true;
    this.#process = undefined;
    this.#runLater();
  }

  #runLater(): void {
    this.#world.network.scheduler.after(AGAIN_MS, () => this.#run());
  }
}
