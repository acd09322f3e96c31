/** An operator who ends, cancels, retries, resolves and removes tasks, and sometimes dies. */
import type { App } from "../../src/app/app.ts";
import { isEtaskError } from "../../src/base/errors.ts";
import type { Chance } from "../engine/chance.ts";
import type { Actor } from "../world/actor.ts";
import type { OperatorCheck } from "./operator-check.ts";
import type { Scene } from "./scene.ts";
import { EXTRAS, REVIEW } from "./tasks.ts";

const ORDERS = 2;
const CALLS = 5;
/** The situations that pass too soon for a call at a random time. */
const SHORT = ["being undone", "ended above others", "paused"];

/** Makes the calls of one world. */
export class Operator {
  readonly #actor: Actor;
  readonly #check: OperatorCheck;
  readonly #scene: Scene;
  readonly #chance: Chance;
  #until = 0;
  /** The task after whose next change the operator's process dies. */
  #diesAfter: string | undefined;

  constructor(actor: Actor, check: OperatorCheck, chance: Chance) {
    this.#actor = actor;
    this.#check = check;
    this.#scene = check.scene;
    this.#chance = chance;
  }

  /** Schedules the calls of the next `ms`. */
  plan(ms: number): void {
    const chance = this.#chance;
    this.#until = this.#scene.network.scheduler.now + ms;
    this.#within(0, ({ queues }) => queues.pause(REVIEW));
    for (let count = 0; count < ORDERS; count += 1) {
      const id = `o${count}`;
      this.#within(ms / 10, ({ tasks }) => tasks.enqueue("order", chance.pick(EXTRAS), { id }));
    }
    const name = chance.pick(["job", "review"]);
    this.#within(ms / 2, ({ tasks }) => tasks.enqueue(name, null, { id: name }));
    this.#scene.network.scheduler.after(ms / 10, () => {
      for (let count = 0; count < CALLS; count += 1)
        this.#within(ms * 0.8, (app) => this.#act(app));
    });
  }

  /** Reacts to a task's new state, so that calls race with what the workers do next. */
  sees(id: string): void {
    const chance = this.#chance;
    if (this.#scene.network.scheduler.now >= this.#until) return;
    if (id === this.#diesAfter) this.#die();
    const isShort = SHORT.includes(this.#scene.situationOf(id));
    if (chance.happens(this.#scene.isFailedChild(id) ? 0.5 : isShort ? 0.15 : 0.015)) {
      const [root = id] = this.#scene.ownerOf(id).split("/");
      this.#within(chance.pick([2, 20, 100]), (app) =>
        this.#end(app, chance.pick([id, root, root])),
      );
    }
    if (this.#scene.situationOf(id) === "asleep" && chance.happens(0.05))
      this.#check.broken.add(id);
    if (this.#scene.situationOf(id) === "deferred" && chance.happens(0.4)) {
      this.#within(2, (app) => this.#end(app, id));
    }
    if (this.#check.repairs.isInBackoff(id) && chance.happens(0.5)) {
      this.#within(200, (app) => this.#retry(app, id));
    }
  }

  /** Ends some tasks soon. */
  endSome(): void {
    for (const ms of [10, 300]) this.#within(ms, (app) => this.#end(app, this.#pick()));
  }

  #within(ms: number, call: (app: App) => Promise<unknown>): void {
    const { scheduler } = this.#scene.network;
    scheduler.after(this.#chance.between(0, ms), () => {
      const { app } = this.#actor;
      if (!app || scheduler.now > this.#until) return;
      call(app).catch((error) => {
        if (!isEtaskError(error) || error.code === "INVALID_COMMIT") throw error;
      });
    });
  }

  /** Each situation is as likely as any other, however few tasks are in it. */
  #pick(): string {
    const ids = this.#chance.happens(0.7) ? this.#scene.open() : this.#scene.ids();
    const all = ids.map((id) => ({ id, situation: this.#scene.situationOf(id) }));
    const chosen = this.#chance.pick([...new Set(all.map(({ situation }) => situation))]);
    return this.#chance.pick(all.filter(({ situation }) => situation === chosen))?.id ?? "o0";
  }

  #act(app: App): Promise<unknown> {
    const id = this.#pick();
    return this.#chance.pick<() => Promise<unknown>>([
      () => this.#end(app, id),
      () => this.#cancel(app, id),
      () => this.#cancel(app, id),
      () => this.#retry(app, id),
      () => this.#resolve(app),
    ])();
  }

  async #end({ tasks }: App, id: string): Promise<void> {
    const chance = this.#chance;
    const scene = this.#scene;
    scene.tell(id, "is to end without undos");
    const kind = scene.ownerOf(id) !== id ? "hook" : id.includes("/") ? "child" : "root";
    scene.count(`end: ${kind} ${scene.situationOf(id)}`);
    if (chance.happens(0.35)) this.#diesAfter = id;
    const [root = id] = scene.ownerOf(id).split("/");
    const soon = chance.pick([60, 60, 600]);
    if (chance.happens(0.35)) this.#within(soon, (app) => this.#retry(app, root));
    else if (chance.happens(0.3)) this.#within(soon, (app) => app.tasks.remove(root));
    await this.#check.markers.ends(id, () => tasks.cancel(id, { undo: false }));
  }

  async #cancel({ tasks }: App, id: string): Promise<void> {
    this.#scene.tell(id, "is to be cancelled");
    await tasks.cancel(id);
    if (this.#chance.happens(0.3)) this.#within(20, (app) => this.#end(app, id));
  }

  #retry({ tasks }: App, id: string): Promise<unknown> {
    this.#scene.tell(id, "is to be retried");
    const startsOver = !this.#scene.isOpen(id) && this.#chance.happens(0.3);
    if (startsOver) return tasks.retry(id, { from: "charge", force: true });
    return this.#check.repairs.retries(id, () => tasks.retry(id, { force: true }));
  }

  async #resolve({ tasks }: App): Promise<void> {
    const id = this.#chance.pick(this.#scene.open().filter((each) => each.endsWith("review")));
    if (id === undefined) return;
    this.#scene.tell(id, "is to be resolved");
    await this.#check.repairs.resolves(id, () => tasks.resolve(id, { result: null, force: true }));
  }

  #die(): void {
    const { network } = this.#scene;
    this.#diesAfter = undefined;
    network.scheduler.after(this.#chance.pick([0, 10]), () => {
      network.count("death of the caller");
      network.scheduler.note("incident: the operator dies");
      this.#actor.kill();
      this.#actor.start();
    });
  }
}
