/** The person who runs a simulated fleet, through the public API alone. */
import type { App } from "../../src/app/app.ts";
import { isEtaskError } from "../../src/base/errors.ts";
import type { TaskView } from "../../src/task/read/view.ts";
import { type Chance, chanceFor } from "../engine/chance.ts";
import type { Fleet } from "./fleet.ts";
import type { Job } from "./job.ts";
import type { SimNode } from "./node.ts";
import { rackOf } from "./tasks.ts";

const KINDS = [
  ...["work", "format", "format", "reboot", "reboot", "wipe", "wipe", "window", "timed"],
  ...["plain", "service", "once", "scrub", "pay", "renew"],
];
const COMMANDS = [
  ...(["cancel", "cancel", "retry", "retry", "resolve", "edit", "edit"] as const),
  ...(["drain", "drain", "resume", "forget", "forget"] as const),
];

/** The operator of one world. */
export class Operator {
  /** The tasks that were enqueued, in order. */
  readonly ids: string[] = [];
  readonly #fleet: Fleet;
  readonly #chance: Chance;
  #serial = 0;

  constructor(fleet: Fleet) {
    this.#fleet = fleet;
    this.#chance = chanceFor(fleet.seed, "operator");
  }

  /** Plans random tasks for the first `tasksMs`, and random commands for the first `commandsMs`. */
  plan(tasksMs: number, commandsMs: number): void {
    const chance = this.#chance;
    const { scheduler, producer, cli } = this.#fleet;
    const repeat = (count: number, ms: number, act: () => unknown) => {
      for (let left = count; left > 0; left -= 1) scheduler.after(chance.between(500, ms), act);
    };
    // With few kinds, more tasks compete for each limit.
    const kinds = Array.from({ length: chance.pick([2, 5, 20]) }, () => chance.pick(KINDS));
    repeat(8 + chance.below(20), tasksMs, () => this.#enqueue(chance.pick(kinds), this.#job()));
    repeat(chance.below(3), tasksMs, () => {
      const jobs = this.#fleet.nodes.map(({ name }) => this.#job(name));
      return this.#enqueue("rollout", jobs);
    });
    repeat(chance.below(25), commandsMs, () => {
      const { app } = chance.pick([producer, cli]);
      return app && this.#command(app, chance.pick(COMMANDS));
    });
  }

  /** Enqueues plain tasks one after another. */
  async enqueueInOrder(): Promise<void> {
    for (let count = 0; count < 30; count += 1) {
      await this.#enqueue("plain", { ...this.#job(), ms: this.#chance.pick([0, 3, 20, 400]) });
      await this.#fleet.producer.clock?.sleep(this.#chance.pick([0, 0, 5, 100, 900]));
    }
  }

  /** Enqueues a task that any node may run, whose method ignores its signal for `ms`. */
  enqueueStubborn(ms: number, kind = "work"): Promise<void> {
    return this.#enqueue(kind, { ...this.#job(), labels: {}, ms, isRough: true, fails: false });
  }

  /** Enqueues a task that any node may run, and that succeeds after `ms`. */
  enqueueLong(ms: number, kind: string): Promise<void> {
    return this.#enqueue(kind, { ...this.#job(), labels: {}, ms, isRough: false, fails: false });
  }

  /** Cancels a task without grace, and retries it a moment later. */
  async cancelAndRetry(id: string): Promise<void> {
    const { app } = this.#fleet.producer;
    if (!app || !(await this.run(`cancel ${id}`, () => app.tasks.cancel(id, { grace: 0 })))) return;
    this.#fleet.scheduler.after(1_500, () => this.#retry(app, id, 0));
  }

  /** Enqueues a task that any node may run. */
  enqueueAnywhere(kind: string): Promise<void> {
    return this.#enqueue(kind, { ...this.#job(), labels: {} });
  }

  /** Lists all tasks, with their steps. */
  async list(app: App): Promise<readonly TaskView[]> {
    const { items } = await app.tasks.list({ limit: 1_000 });
    for (const view of items) this.#fleet.checks.commands.checkDueTime(view);
    return items;
  }

  /** Forgets a node. Half of the time a new machine takes its name. */
  async forget(app: App, node: SimNode): Promise<void> {
    const { name } = node;
    const keepTasks = this.#chance.happens(0.25);
    const command = () => app.agents.forget(name, { keepTasks });
    const isDone = await this.run(`forget ${name}${keepTasks ? ", keep its tasks" : ""}`, () =>
      this.#fleet.checks.commands.forget(name, keepTasks, command),
    );
    if (isDone && this.#chance.happens(0.5)) node.repair();
  }

  /** Runs a command, and returns whether it succeeded. Only errors of etask are expected. */
  async run(what: string, command: () => Promise<unknown>): Promise<boolean> {
    const { scheduler, journal } = this.#fleet;
    scheduler.note(`operator: ${what}`);
    try {
      await command();
      scheduler.note(`operator: ${what}: done`);
      return true;
    } catch (error) {
      const isExpected = isEtaskError(error) && error.code !== "INVALID_COMMIT";
      if (isExpected) scheduler.note(`operator: ${what}: ${error.code}`);
      else journal.fail("I15", what, String(error));
      return false;
    }
  }

  #command(app: App, command: (typeof COMMANDS)[number]): Promise<unknown> {
    const { nodes, journal } = this.#fleet;
    const node = this.#chance.pick(nodes);
    const off = nodes.filter(({ process }) => process?.dead);
    const busy = nodes.filter(({ name }) =>
      journal.runs.some((run) => run.node === name && !run.end),
    );
    switch (command) {
      case "cancel":
        return this.#cancel(app);
      case "retry":
        return this.#retry(app);
      case "resolve":
        return this.#onTask(app, "resolve", ["failed"], ({ id }) =>
          app.tasks.resolve(id, { result: null, force: true }),
        );
      case "edit":
        return this.#onTask(app, "edit", ["pending", "scheduled"], (task) =>
          app.tasks.edit(task.id, this.#newInput(task) ?? { priority: 1 }),
        );
      case "drain":
        return this.#drain(app, this.#chance.pick([node, ...busy, ...busy]).name);
      case "resume":
        return this.run(`resume ${node.name}`, () => app.agents.resume(node.name));
      case "forget":
        return this.forget(app, this.#chance.pick([node, ...off, ...off]));
    }
  }

  /** Cancels a task, and often retries it while its node may still have the call. */
  #cancel(app: App): Promise<void> {
    const chance = this.#chance;
    const states = chance.pick([["running"], ["pending", "scheduled", "running"]]);
    return this.#onTask(app, "cancel", states, async (task) => {
      const [root = ""] = task.id.split("/");
      await app.tasks.cancel(chance.pick([task.id, root]), { grace: chance.pick([0, 3_000]) });
      if (chance.happens(0.5)) return;
      this.#fleet.scheduler.after(chance.pick([100, 1_500, 6_000]), () => this.#retry(app, root));
    });
  }

  #retry(app: App, only?: string, newInputShare = 0.3): Promise<void> {
    const retry = (task: TaskView) => {
      const input = this.#chance.happens(newInputShare) ? this.#newInput(task) : undefined;
      // A task that has succeeded meanwhile would rightly run again.
      const command = () =>
        app.tasks.retry(task.id, { ...input, ifRevision: task.revision, force: true });
      return this.#fleet.checks.commands.retry(task, command);
    };
    const fits = ({ id, parent }: TaskView) => (only ? id === only : !parent);
    return this.#onTask(app, "retry", ["failed", "cancelled", "expired"], retry, fits);
  }

  #drain(app: App, name: string): Promise<boolean> {
    if (this.#chance.happens(0.3)) return this.run(`drain ${name}`, () => app.agents.drain(name));
    return this.run(`drain ${name} and wait`, async () => {
      await this.#fleet.checks.commands.drain(name, () => app.agents.drain(name, { wait: "10s" }));
      if (this.#chance.happens(0.5)) await app.agents.resume(name);
    });
  }

  /** Runs a command on a random task that the list shows in one of these states. */
  async #onTask(
    app: App,
    verb: string,
    states: readonly string[],
    command: (task: TaskView) => Promise<unknown>,
    fits: (task: TaskView) => boolean = () => true,
  ): Promise<void> {
    let tasks: readonly TaskView[] = [];
    await this.run("list", async () => {
      tasks = (await this.list(app)).filter((task) => states.includes(task.state) && fits(task));
    });
    if (tasks.length === 0) return;
    const task = this.#chance.pick(tasks);
    await this.run(`${verb} ${task.id}`, () => command(task));
  }

  /** Another job, except for a rollout or a step. */
  #newInput({ name, parent }: TaskView): { input: Job } | undefined {
    if (parent || name === "rollout") return undefined;
    const input = this.#job();
    this.#fleet.journal.newInputs.add(input.serial);
    return { input };
  }

  async #enqueue(kind: string, input: Job | Job[]): Promise<void> {
    const { app } = this.#fleet.producer;
    if (!app) return;
    const id = `${kind}-${String(this.ids.length).padStart(2, "0")}`;
    this.ids.push(id);
    await this.run(`enqueue ${id}`, () => app.tasks.enqueue(kind, input, { id }));
  }

  /** A third of all jobs choose their node by labels. */
  #job(node = this.#chance.pick(this.#fleet.nodes).name): Job {
    const chance = this.#chance;
    const labels = chance.pick([{}, { rack: rackOf({ node }) }, { rack: rackOf({ node }) }]);
    this.#serial += 1;
    return {
      serial: this.#serial,
      node,
      ...(chance.happens(1 / 3) && { labels }),
      ms: chance.pick([0, 20, 400, 3_000, 9_000]),
      isRough: chance.happens(0.3),
      fails: chance.happens(0.1),
      breaksNode: chance.happens(0.15),
      withinMs: chance.pick([2_000, 6_000, 3_600_000]),
    };
  }
}
